//! Replacing the CA and credentials while clients work.

mod seals;

use crate::growth::clients::{Clients, TIMEOUT};
use anyhow::Result;
use nacre_admin::keys::{BindDisk, CreateDiskKey, GetDiskKeys};
use nacre_admin::osd;
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::{Credentials, Identity};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::machines::Machines;
use nacre_tests::mounts::can_mount;
use nacre_tests::page::type_page;
use nacre_tests::tool::nacre;
use std::fs;

#[test]
fn the_manual_replaces_keys_and_recovery_needs_the_new_one() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let copy = |from: &str, to| fs::copy(cluster.dir().join(from), cluster.path(to));
    copy("admin.nacre", "old.nacre")?;
    copy("mon.a/recovery.key", "old.key")?;
    cluster.line_fails("ca rotate --finish", &["no rotation has begun"])?;
    cluster.line("host add")?;
    let tokens = || cluster.json(&["host", "ls"]).map(|all| all.as_array().map(Vec::len));
    assert_eq!(tokens()?, Some(1));
    let printed = type_page(&cluster, include_str!("../../docs/operations/keys.md"))?;
    fs::write(cluster.path("new.key"), printed)?;
    cluster.line_fails("--cluster old.nacre pool ls", &["CA"])?;
    assert_eq!(tokens()?, Some(0));
    cluster.line_fails("--cluster web.nacre ca rotate", &["may not"])?;

    cluster.dev("stop", "osd.0")?;
    fs::remove_file(cluster.dir().join("osd.0/recovery"))?;
    cluster.dev("start", "osd.0")?;
    wait_for("the copy", TIMEOUT, || Ok(cluster.dir().join("osd.0/recovery").exists()))?;
    cluster.dev("kill", "mon.a")?;
    fs::remove_dir_all(cluster.dir().join("mon.a"))?;
    let recover = "recover --from-osds --dir cluster --yes-i-really-mean-it";
    cluster.line_fails(recover, &["no recovery key"])?;
    cluster.line_fails(&format!("{recover} --destroy-last-copy --key old.key"), &["another"])?;
    cluster.line(&format!("{recover} --key new.key"))?;
    cluster.line("--cluster web.nacre pool ls")?;
    cluster.line("s3 reseal")?;
    cluster.assert_no_panic()
}

#[test]
fn the_ca_is_replaced_under_load_while_a_host_is_down() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let mut machines = Machines::new(&nacre(), "127.0.91")?;
    machines
        .types("1", "nacre init --disk h1.disk; nacre config set mon mon_mds_standby_wanted 0")?;
    for host in ["2", "3"] {
        machines.types("1", "nacre host add")?;
        machines.types(host, "nacre join TOKEN --disk /dev/nvme1n1")?;
    }
    machines.types(
        "1",
        "nacre mds create a --dir h1/mds.a --address 127.0.91.1:6900; nacre host start --dir h1",
    )?;
    let mut clients = Clients::start(&mut machines)?;
    clients.wait_progress()?;
    machines.types("1", "nacre auth get client.gone --cap 'mon=allow r' -o gone.nacre")?;
    machines.types("1", "nacre auth rotate client.gone; nacre auth rotate client.gone --finish")?;
    machines.power_off("3")?;
    let daemon_keys = "grep -hA1 'BEGIN PRIVATE' h[12]/*/keyring.nacre | grep -v -e --";
    machines.types(
        "1",
        &format!("cp admin1.nacre old.nacre; {daemon_keys} > leaked; nacre ca rotate"),
    )?;
    clients.wait_progress()?;
    says(&machines.types("1", "nacre health")?, &["KEY_ROTATION_UNFINISHED"])?;
    let refusal = fails(&mut machines.shell("1", "nacre ca rotate --finish"))?;
    says(&refusal, &["mon.h3 does not reply", "osd.2 has no new certificate"])?;
    assert!(!refusal.contains("runs at"), "{refusal}");
    machines.types("1", "nacre ca rotate --finish --yes-i-really-mean-it")?;
    clients.wait_progress()?;
    machines.types("1", &format!("! {daemon_keys} | grep -Ff leaked"))?;

    // This file trusts the new CA, so it is the monitors that refuse it.
    let load = |name| Credentials::load(&machines.path(name));
    let mut old = load("old.nacre")?;
    old.ca_pem = load("admin1.nacre")?.ca_pem;
    old.save(&machines.path("old.nacre"))?;
    says(
        &fails(&mut machines.shell("1", "nacre --timeout 5 --cluster old.nacre pool ls"))?,
        &["replaced"],
    )?;

    // The machines share this /etc, so the command gets one of its own.
    machines.types("3", "mkdir -p etc/nacre; install -m 600 old.nacre etc/nacre/node.nacre")?;
    machines.types(
        "3",
        "install -m 600 -o nobody old.nacre etc/nacre/user.nacre; cp gone.nacre etc/nacre",
    )?;
    let renew = "mount -t overlay -o lowerdir=/etc:etc none /etc; mount --bind etc/nacre /etc/nacre; \
                 nacre ca renew --dir h3";
    machines.types("3", &format!("unshare -m sh -ec '{renew}'; nacre host start --dir h3"))?;
    machines.types("3", "nacre --cluster etc/nacre/node.nacre pool ls")?;
    machines
        .types("3", "cmp old.nacre etc/nacre/user.nacre; cmp gone.nacre etc/nacre/gone.nacre")?;
    machines.wait_healthy()?;
    let listed = machines
        .types("1", "cp block.nacre old.nacre; nacre auth rotate client.block -o next.nacre")?;
    says(&listed, &["client.block runs at"])?;
    machines.types("1", "mv next.nacre block.nacre")?;
    wait_for("the gateway's new key", TIMEOUT, || {
        machines.types("1", "nacre auth rotate client.block --finish").map(|_| true)
    })?;
    clients.wait_progress()?;
    says(&fails(&mut machines.shell("1", "nacre --cluster old.nacre pool ls"))?, &["revoked"])?;
    clients.verify(&mut machines)
}

#[test]
fn power_cuts_during_a_ca_rotation_lose_nothing() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G", "--mons", "3"])?;
    cluster.line("pool create p --pg-num 4")?;
    cluster.line("object put p/o /etc/passwd")?;
    for step in ["ca rotate", "ca rotate --finish", "ca rotate", "ca rotate --finish"] {
        cluster.line(step)?;
        cluster.kill_everything()?;
        cluster.dev_up(&[])?;
        assert_eq!(cluster.line("object get p/o -")?, fs::read_to_string("/etc/passwd")?);
    }
    cluster.assert_no_panic()
}

#[test]
fn a_new_osd_with_a_removed_disk_s_uuid_does_not_get_its_key() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "1", "--size", "1G"])?;
    let disk = "00000000-0000-4000-8000-000000000001";
    let (new, secret) = (osd::New { uuid: disk.into(), id: None }, "a".repeat(64));
    block_on(async {
        let connection =
            connect(Credentials::load(&cluster.dir().join("admin.nacre"))?, TIMEOUT).await?;
        let admin = connection.cluster();
        let get = async |wrapped| {
            let osd = admin.ask(&new).await?.osdid;
            admin.ask(&GetDiskKeys { osd, disk: disk.into(), wrapped }).await
        };
        admin.ask(&new).await?;
        cluster.line("auth get osd.1 -o osd")?;
        let own = connect(Credentials::load(&cluster.path("osd"))?, TIMEOUT).await?;
        own.cluster().ask(&CreateDiskKey { secret: secret.clone() }).await?;
        let header = [get(Vec::new()).await?.wrapped, vec!["outdated".into()]].concat();
        assert_eq!(get(header.clone()).await?.unwrapped, [secret]);
        let csr = Identity::generate()?.signing_request(&"osd.1".parse()?)?;
        own.cluster().ask(&BindDisk { csr }).await?;
        cluster.line("osd rm osd.1 --yes-i-really-mean-it")?;
        // The leader's next upkeep destroys the key, together with the host's credential.
        wait_for("the key to go", TIMEOUT, || Ok(!cluster.line("auth ls")?.contains("unlock-")))?;
        let keys = get(header).await?;
        assert!(keys.passphrases.is_empty() && keys.unwrapped.is_empty());
        Ok(())
    })?
}
