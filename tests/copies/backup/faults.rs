//! A repository that is locked, damaged, full or pruned by restic, and a run that is killed.

use super::{PATIENCE, Running, serve, sh, shell, small_cluster, wait_for_jobs};
use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::daemon::free_port;
use nacre_tests::mounts::{Mount, can_mount};
use nacre_tests::sample::noise;
use nacre_tests::tool::installed;
use std::fs;
use std::process::{Command, Stdio};

const MIB: u64 = 1 << 20;
const RESTIC: &str = "restic --no-cache -r vault -p password";

fn with_image(mebibytes: usize, test: impl FnOnce(&Cluster) -> Result<()>) -> Result<()> {
    if !installed("restic") || !can_mount() {
        return Ok(());
    }
    let _alone = alone();
    let mut cluster = small_cluster()?;
    fs::write(cluster.path("disk"), noise(1, mebibytes << 20))?;
    script(&cluster, "echo secret > password; nacre pool create rbd --pg-num 4")?;
    cluster.line("image import disk rbd/db")?;
    cluster.serve_nbd()?;
    test(&cluster)
}

fn script(cluster: &Cluster, text: &str) -> Result<String> {
    sh(cluster, &cluster.path(""), text)
}

fn add_directory(cluster: &Cluster) -> Result<String> {
    script(cluster, "nacre backup repo add vault $PWD/vault --password-file password")
}

/// Returns the whole MiB that were read and sent.
fn back_up(cluster: &Cluster) -> Result<[u64; 2]> {
    let saved = cluster.json(&["backup", "run", "vault", "image:rbd/db"])?;
    let number = |name: &str| saved[name].as_u64().context("no such number");
    Ok([number("read_bytes")? / MIB, number("sent_bytes")? / MIB])
}

/// Changes the image and its local copy alike.
fn write(cluster: &Cluster, range: &str) -> Result<String> {
    let uri = cluster.uri("rbd/db");
    script(
        cluster,
        &format!("for to in disk '{uri}'; do qemu-io -f raw -c 'write {range}' $to; done"),
    )
}

/// The IDs, oldest first.
fn backups(cluster: &Cluster) -> Result<Vec<String>> {
    let listed = cluster.json(&["backup", "ls", "vault"])?;
    let all = listed["backups"].as_array().context("no list")?;
    Ok(all.iter().filter_map(|one| one["id"].as_str().map(String::from)).collect())
}

/// Returns the MiB that were freed.
fn prune_oldest(cluster: &Cluster) -> Result<u64> {
    cluster.line(&format!("backup rm vault {} --yes", backups(cluster)?[0]))?;
    let freed = cluster.json(&["backup", "prune", "vault"])?["freed_bytes"].as_u64();
    Ok((freed.context("no such number")? + MIB / 2) / MIB)
}

fn assert_restorable(cluster: &Cluster) -> Result<()> {
    let restore = "nacre restore vault image:rbd/db -o - | cmp disk";
    script(cluster, &format!("{restore}; {RESTIC} check --read-data")).map(drop)
}

#[test]
fn damage_is_found_restores_nothing_and_is_repaired_by_the_next_backup() -> Result<()> {
    with_image(4, |cluster| {
        cluster.line_fails("backup run vault", &["no repository 'vault'", "repo add"])?;
        add_directory(cluster)?;
        fs::write(cluster.path("wrong"), "guess")?;
        let add = format!("backup repo add vault {}", cluster.path("vault").display());
        cluster.line_fails(&format!("{add} --password-file wrong"), &["wrong password"])?;
        cluster.line_fails("backup run vault image:rbd/typo", &["rbd/typo", "does not exist"])?;
        assert_eq!(back_up(cluster)?, [4, 4]);
        cluster.line_fails("restore vault image:rbd/db", &["already exists"])?;
        cluster.line_fails("restore vault image:rbd/db --resume", &["without --resume"])?;
        cluster.line_fails("restore vault image:rbd/db -o password", &["already exists"])?;

        let lock = cluster.path("vault/locks").join("0".repeat(64));
        fs::write(&lock, "")?;
        assert_eq!(back_up(cluster)?, [0, 0]);
        fs::write(&lock, "damaged")?;
        cluster.line_fails("restore vault image:rbd/db -o copy", &["cannot read a lock"])?;
        script(cluster, "nacre restore vault image:rbd/db -o copy --no-lock; cmp copy disk")?;
        assert_eq!(script(cluster, "stat --printf %a copy")?, "600");
        fs::remove_file(lock)?;

        let name = script(cluster, "find vault/data -size +1M -printf %P")?;
        let pack = cluster.path("vault/data").join(&name);
        let mut bytes = fs::read(&pack)?;
        bytes[3 << 20] ^= 1;
        fs::write(&pack, bytes)?;
        cluster.line_fails("backup verify vault", &[&name, "damaged"])?;
        cluster.line_fails("restore vault image:rbd/db --to rbd/half", &[&name, "damaged"])?;
        cluster.line_fails("restore vault image:rbd/db -o half", &["damaged"])?;
        assert!(!script(cluster, "nacre image ls rbd; ls -A")?.contains("half"));

        fs::remove_file(pack)?;
        cluster.line_fails("backup prune vault", &["nothing was pruned", "missing"])?;
        assert_eq!(back_up(cluster)?, [4, 4]);
        script(cluster, "rm vault/index/*; nacre restore vault image:rbd/db -o - | cmp disk")?;
        script(cluster, "nacre backup prune vault; nacre backup verify vault")?;
        assert_restorable(cluster)
    })
}

#[test]
fn a_backup_that_needs_a_damaged_directory_is_incomplete() -> Result<()> {
    with_image(1, |cluster| {
        add_directory(cluster)?;
        back_up(cluster)?;
        let index =
            script(cluster, &format!("{RESTIC} cat index $(ls -tr vault/index | head -1)"))?;
        let index: serde_json::Value = serde_json::from_str(&index)?;
        let mut packs = index["packs"].as_array().context("no packs")?.iter();
        let trees = packs.find(|pack| pack["blobs"][0]["type"] == "tree");
        let id = trees.and_then(|pack| pack["id"].as_str()).context("no trees")?;
        // The first tree is the empty list of snapshots.
        script(cluster, &format!("echo damage | dd conv=notrunc of=$(ls vault/data/*/{id})"))?;
        cluster.line("restore vault image:rbd/db --to rbd/back")?;
        script(cluster, "nacre image export rbd/back - | cmp disk")?;
        cluster
            .line_fails("backup run vault image:rbd/db", &["incomplete", "backup verify", id])?;
        cluster.line_fails("backup run vault image:rbd/db --full", &["incomplete", id])
    })
}

#[test]
fn a_killed_run_is_continued_and_a_full_repository_loses_nothing() -> Result<()> {
    with_image(20, |cluster| {
        let _disk = Mount::tmpfs(&cluster.path("vault"), 40)?;
        add_directory(cluster)?;
        // At this rate, the second pack waits for two minutes.
        let slow = ["backup", "run", "vault", "image:rbd/db", "--rate-limit", "64K"];
        let run = Running(cluster.command(&slow).spawn()?);
        let packs = || script(cluster, "find vault/data -type f -name '[0-9a-f]*' -size +1M");
        wait_for("the first pack", PATIENCE, || Ok(!packs()?.is_empty()))?;
        says(&script(cluster, &format!("! {RESTIC} prune 2>&1"))?, &["already locked"])?;
        drop(run);
        script(cluster, "find vault -name '*.new' -delete")?;
        says(&cluster.line("backup ls vault")?, &["No backups"])?;
        assert!(back_up(cluster)?[1] < 20);

        fs::write(cluster.path("other"), noise(2, 5 << 20))?;
        cluster.line("image import other rbd/other")?;
        cluster.line_fails("backup run vault", &["cannot write", "No space left"])?;
        script(
            cluster,
            "! cat /dev/zero > vault/filler
            nacre restore vault image:rbd/db -o - | cmp disk; rm vault/filler",
        )?;
        assert_eq!(back_up(cluster)?, [0, 0]);

        // No pack becomes unused, so the prune has to write packs as well.
        write(cluster, "6M 5M")?;
        back_up(cluster)?;
        cluster.line(&format!("backup rm vault {} --yes", backups(cluster)?[0]))?;
        script(cluster, "! cat /dev/zero > vault/filler")?;
        assert!(prune_oldest(cluster)? >= 3);
        assert_eq!(fs::read_dir(cluster.path("vault/reserve"))?.count(), 4);
        assert_restorable(cluster)
    })
}

#[test]
fn restic_shares_the_repository() -> Result<()> {
    with_image(6, |cluster| {
        script(cluster, &format!("{RESTIC} init"))?;
        says(&add_directory(cluster)?, &["existing"])?;
        assert_eq!(back_up(cluster)?, [6, 6]);
        write(cluster, "1M 4k")?;
        assert_eq!(back_up(cluster)?[0], 1);
        script(cluster, &format!("{RESTIC} forget --keep-last 1 --prune --max-unused 0"))?;
        write(cluster, "3M 3M")?;
        assert_eq!(back_up(cluster)?, [3, 0]);

        let mut foreign =
            shell(None, &cluster.path(""), &format!("exec {RESTIC} backup -q --stdin"));
        let mut foreign = Running(foreign.stdin(Stdio::piped()).spawn()?);
        // restic reads its input only after it has looked for other locks.
        let mut input = foreign.0.stdin.take().context("no pipe")?;
        std::io::Write::write_all(&mut input, &noise(3, 1 << 20))?;
        cluster.line_fails("--timeout 3 backup prune vault", &["locked by process"])?;
        drop(input);
        assert!(foreign.0.wait()?.success());

        assert_eq!(prune_oldest(cluster)?, 3);
        assert_restorable(cluster)?;
        cluster.line("backup release vault")?;
        assert_eq!(back_up(cluster)?, [6, 0]);
        retention_keeps_a_demoted_image(cluster)?;
        script(cluster, &format!("echo new > new; {RESTIC} key passwd --new-password-file new"))?;
        cluster.line_fails("backup run vault", &["wrong password"])
    })
}

#[test]
fn a_repair_by_restic_keeps_intact_backups_and_hides_no_loss() -> Result<()> {
    let find = "restic repair snapshots --help > /dev/null && command -v restic";
    let Ok(program) = nacre_tests::tool::run(Command::new("sh").args(["-c", find])) else {
        println!("SKIPPED: restic is older than 0.16");
        return Ok(());
    };
    let restic = RESTIC.replace("restic", program.trim());
    let repair = format!(
        "{restic} repair index; {restic} repair snapshots --forget; {restic} prune --max-unused 0"
    );
    with_image(3, |cluster| {
        add_directory(cluster)?;
        cluster.line("image snap create rbd/db@old")?;
        back_up(cluster)?;
        script(cluster, &format!("{repair}; nacre backup prune vault; nacre backup verify vault"))?;
        cluster.line("restore vault image:rbd/db --to rbd/new")?;
        script(cluster, "nacre image export rbd/new@old - | cmp disk")?;

        script(cluster, "touch before")?;
        write(cluster, "1M 4k")?;
        back_up(cluster)?;
        script(cluster, &format!("find vault/data -newer before -size +500k -delete; {repair}"))?;
        cluster.line_fails("restore vault image:rbd/db -o short", &["has removed parts"])?;
        cluster.line_fails("backup verify vault", &["has removed parts"])
    })
}

fn retention_keeps_a_demoted_image(cluster: &Cluster) -> Result<()> {
    let schedule = "--name all --every 52w --keep 1";
    cluster.line(&format!("backup schedule vault {schedule}"))?;
    wait_for_jobs(cluster)?;
    let before = backups(cluster)?;
    script(
        cluster,
        "nacre job pause verify/vault; nacre mirror token rbd -o token
        nacre mirror enable rbd/db; nacre mirror demote rbd/db",
    )?;
    for _ in 0..2 {
        says(&cluster.line("job run backup/all")?, &["later ones lack image:rbd/db"])?;
    }
    let after = backups(cluster)?;
    assert_eq!(after[..after.len() - 1], before);

    script(cluster, "nacre backup repo add other $PWD/other --password-file password")?;
    cluster.line_fails(&format!("backup schedule other {schedule}"), &["another repository"])?;
    script(cluster, "mkdir lost; mv vault/snapshots/* lost")?;
    cluster.line_fails("job run verify/vault", &["backup/all is gone"])?;
    script(cluster, "mv lost/* vault/snapshots; nacre restore vault image:rbd/db -o - | cmp disk")?;
    Ok(())
}

#[test]
fn a_narrowed_schedule_keeps_one_wide_backup_and_its_verification() -> Result<()> {
    with_image(1, |cluster| {
        add_directory(cluster)?;
        cluster.line("image create rbd/other --size 1M")?;
        let schedule = "backup schedule vault --name job --every 52w image:rbd/db";
        cluster.line(&format!("{schedule} image:rbd/other --keep 2 --verify-percent 77"))?;
        wait_for_jobs(cluster)?;
        cluster.line("job run backup/job")?;
        let wide = backups(cluster)?;
        cluster.line(&format!("{schedule} --keep 1"))?;
        wait_for_jobs(cluster)?;
        let left = backups(cluster)?;
        assert_eq!((left.len(), &left[0]), (2, &wide[1]));
        says(&cluster.line("job ls --json")?, &[r#"verify_percent\":77"#])
    })
}

#[test]
fn an_erasure_coded_pool_comes_back_coded() -> Result<()> {
    let (_alone, cluster) = (alone(), Cluster::up(&["--osds", "3", "--size", "1G"])?);
    fs::write(cluster.path("disk"), noise(1, 17 << 20))?;
    script(
        &cluster,
        "echo secret > password; nacre pool create rbd --pg-num 1 --erasure 2+1
        nacre image import disk rbd/db; nacre object put rbd/mirrors disk",
    )?;
    add_directory(&cluster)?;
    let restored = script(
        &cluster,
        "nacre backup run vault; nacre config set global mon_allow_pool_delete true
        nacre pool rm rbd rbd --yes-i-really-really-mean-it --force
        nacre restore vault --all
        nacre image export rbd/db - | cmp disk; nacre object get rbd/mirrors - | cmp disk
        nacre pool get rbd erasure",
    )?;
    says(&restored, &["2+1"])?;

    cluster.line("crush create-rule other")?;
    cluster.line("pool set rbd rule other")?;
    says(&cluster.line("pool get rbd erasure_rule")?, &["other"])
}

#[test]
fn a_schedule_keeps_its_newest_backups_in_an_s3_store() -> Result<()> {
    with_image(3, |cluster| {
        let key = cluster.json(&["s3", "user", "create", "store"])?;
        let address = format!("127.0.0.1:{}", free_port()?);
        let _gateway = serve(cluster, &address, &["--tls", "--tls-name", "127.0.0.1"])?;
        let (access, secret) = (&key["access_key"], &key["secret_key"]);
        let keys = format!("export AWS_ACCESS_KEY_ID={access} AWS_SECRET_ACCESS_KEY={secret}");
        let place = format!("s3:https://{address}/backups/site --password-file password");
        let add = format!("nacre backup repo add vault {place} --ca-file ca.pem");
        script(cluster, &format!("{keys}; nacre s3 ca > ca.pem; {add}"))?;
        back_up(cluster)?;
        cluster.line("backup schedule vault image:rbd/db --name db --every 52w --keep 1")?;
        wait_for_jobs(cluster)?;
        cluster.line("job pause verify/vault")?;
        write(cluster, "0 3M")?;
        cluster.line("job run backup/db")?;
        let listed = cluster.json(&["backup", "ls", "vault"])?;
        let backups = listed["backups"].as_array().context("no list")?;
        assert_eq!(
            Vec::from_iter(backups.iter().map(|one| one["job"].as_str())),
            [None, Some("db")]
        );
        says(&cluster.line("job run verify/vault")?, &["verified", "freed"])?;
        cluster.line("s3 quota set --bucket backups --size 18M")?;
        assert_eq!(prune_oldest(cluster)?, 3);
        let restic = format!("restic --no-cache --cacert ca.pem -r {place}");
        let dump = "dump latest /images/rbd/db/disk";
        script(
            cluster,
            &format!("{keys}; {restic} check --read-data; {restic} {dump} | cmp disk"),
        )?;
        let shown =
            script(cluster, "nacre backup repo ls --json; nacre job ls --json; nacre audit")?;
        assert!(!shown.contains(secret.as_str().context("no secret")?), "{shown}");
        cluster.line_fails("backup repo rm vault", &["a job uses"])
    })
}
