//! `nacre audit`, `nacre log -f` and `nacre status --watch`.

use crate::diagnostics::{Background, nacre};
use anyhow::{Context as _, Result, ensure};
use nacre_admin::audit::Entries;
use nacre_admin::status::{LogLine, Overview};
use nacre_tests::cluster::{Cluster, alone, says};

#[test]
fn the_audit_shows_who_removed_images_and_accounts() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    nacre(&cluster, "pool create rbd --pg-num 4")?;
    cluster.nacre(&[
        "auth",
        "get",
        "client.web",
        "--cap",
        "mon=allow r",
        "--cap",
        "osd=allow rwx pool=rbd",
        "-o",
        "web",
    ])?;
    for line in
        ["create rbd/a --size 1M", "snap create rbd/a@s", "ls", "snap rm rbd/a@s", "rm rbd/a --yes"]
    {
        nacre(&cluster, &format!("--cluster web image {line}"))?;
    }
    cluster.fails(&["--cluster", "web", "image", "rm", "rbd/absent", "--yes"])?;
    let Entries(entries) = cluster.told(&["audit", "--who", "client.web", "--since", "1h"])?;
    let lines: Vec<_> =
        entries.iter().map(|entry| format!("{} {}", entry.command, entry.arguments)).collect();
    let expected = [
        r#"image create image="rbd/a" size="1M""#,
        r#"image snap create snapshots="rbd/a@s""#,
        r#"image snap rm snapshot="rbd/a@s""#,
        r#"image rm image="rbd/a" yes="true""#,
    ];
    assert_eq!(lines, expected);

    let account = cluster.json(&["s3", "--pool", "rbd", "user", "create", "alice"])?;
    nacre(&cluster, "s3 --pool rbd user rm alice")?;
    let all = nacre(&cluster, "audit")?;
    says(&all, &["monitor  osd pool create", r#"client   s3 user rm user="alice" pool="rbd""#])?;
    says(&all, &[&format!("created={}", account["access_key"])])?;
    ensure!(
        !all.contains(account["secret_key"].as_str().context("no key")?) && !all.contains("BEGIN")
    );
    says(&nacre(&cluster, "audit --until 2020-01-01T10:00:00Z")?, &["No audit entries"])
}

#[test]
fn following_outlasts_a_new_leader_and_a_lost_quorum() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G", "--osds", "1", "--mons", "3"])?;
    let log = Background::start(&cluster, "log -f 1000 --json")?;
    let status = Background::start(&cluster, "status --watch --interval 1")?;
    log.wait_for("leads in term")?;
    let kill_leader = || -> Result<String> {
        let name =
            cluster.told::<Overview>(&["status"])?.quorum_leader_name.context("no leader")?;
        let leader = format!("mon.{name}");
        cluster.dev("kill", &leader).map(|()| leader)
    };
    let first = kill_leader()?;
    nacre(&cluster, "osd set noout")?;
    kill_leader()?;
    log.wait_for("waiting for the monitors")?;
    status.wait_for("status unknown")?;
    cluster.dev("start", &first)?;
    nacre(&cluster, "osd set noscrub")?;
    status.wait_for("noscrub")?;
    let printed = log.wait_for("noscrub")?;
    let lines: Vec<LogLine> =
        printed.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    ensure!(lines.iter().zip(1..).all(|(line, seq)| line.seq == seq), "{printed}");
    ensure!(lines.iter().filter(|line| line.message.contains("osd set")).count() == 2, "{printed}");
    Ok(())
}
