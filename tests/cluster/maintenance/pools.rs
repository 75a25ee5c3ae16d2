//! What pools count, and what is refused while they are in use.

use crate::maintenance::TIMEOUT;
use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::node::Process;
use std::process::{Command, Stdio};

#[test]
fn omap_values_count_in_df_and_against_the_quota() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    cluster.nacre(&["pool", "set", "rbd", "quota_max_bytes", "100000"])?;
    let value = "v".repeat(59_999);
    let stored = |cluster: &Cluster, bytes: u64| {
        wait_for("df", TIMEOUT, || {
            Ok(cluster.json(&["df"])?["pools"][0]["stats"]["stored"] == bytes)
        })
    };
    for object in ["rbd/a", "rbd/b"] {
        cluster.nacre(&["object", "omap", "set", object, "k", &value])?;
    }
    cluster.kill_everything()?;
    cluster.dev_up(&[])?;
    stored(&cluster, 120_000)?;
    wait_for("the quota", TIMEOUT, || Ok(cluster.nacre(&["health"])?.contains("POOL_FULL")))?;
    cluster.fails_saying(&["object", "omap", "set", "rbd/c", "k", &value], &["quota"])?;
    cluster.nacre(&["object", "omap", "rm", "rbd/a", "k"])?;
    stored(&cluster, 60_000)
}

#[test]
fn a_pool_with_an_open_image_is_neither_renamed_nor_removed() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "old", "--pg-num", "4"])?;
    cluster.serve_nbd()?;
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    for line in [
        "pool rename old rbd",
        "image namespace create rbd/team",
        "image create rbd/team/vm --size 8M",
        "config set mon mon_allow_pool_delete true",
    ] {
        cluster.nacre(&words(line))?;
    }
    let mut guest = Command::new("qemu-io");
    guest
        .args(["-f", "raw", "-c", "write 0 4k", "-c", "sleep 600000", &cluster.uri("rbd/team/vm")])
        .stdout(Stdio::null());
    let _guest = Process(guest.spawn()?);
    wait_for("the owner", TIMEOUT, || {
        Ok(cluster.json(&words("image info rbd/team/vm"))?["owners"][0].is_object())
    })?;
    cluster.fails_saying(&words("pool rename rbd new"), &["rbd/team/vm by client.admin"])?;
    cluster.fails_saying(
        &words("pool rm rbd rbd --yes-i-really-really-mean-it"),
        &["rbd/team/vm", "--force"],
    )?;
    cluster.fails_saying(&words("pool set rbd pg_num 2"), &["cannot be merged"])?;
    cluster.nacre(&words("pool set rbd recovery_priority -5"))?;
    says(
        &cluster.nacre(&words("pool rm rbd rbd --yes-i-really-really-mean-it --force"))?,
        &["removed"],
    )
}

#[test]
fn clones_of_one_snapshot_spread_unless_a_copy_would_strain_the_quota() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "8"])?;
    cluster.nacre(&["pool", "set", "rbd", "quota_max_bytes", "10000000"])?;
    cluster.nacre(&["image", "import", "/etc/passwd", "rbd/gold"])?;
    cluster.nacre(&["image", "snap", "create", "rbd/gold@s"])?;
    let mut families = std::collections::BTreeSet::new();
    for at in 0..28 {
        if at == 20 {
            assert_eq!(families.len(), 1);
            cluster.nacre(&["pool", "set", "rbd", "quota_max_bytes", "0"])?;
        }
        let name = format!("rbd/c{at}");
        cluster.nacre(&["image", "clone", "rbd/gold@s", &name])?;
        let info = cluster.json(&["image", "info", &name])?;
        assert_eq!(info["parent"]["snapshot"], "s");
        families.insert(info["block_name_prefix"].to_string());
    }
    assert_eq!(families.len(), 2);
    cluster.nacre(&["image", "export", "rbd/c27", "copy"])?;
    assert!(std::fs::read(cluster.path("copy"))?.starts_with(&std::fs::read("/etc/passwd")?));
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_thousand_clones_of_one_snapshot_spread_over_the_pool() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "2G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "32"])?;
    cluster.nacre(&["image", "import", "/etc/passwd", "rbd/gold"])?;
    cluster.nacre(&["image", "snap", "create", "rbd/gold@s"])?;
    let mut families = std::collections::BTreeMap::<String, u32>::new();
    for at in 0..1000 {
        let name = format!("rbd/c{at}");
        cluster.nacre(&["image", "clone", "rbd/gold@s", &name])?;
        let info = cluster.json(&["image", "info", &name])?;
        *families.entry(info["block_name_prefix"].to_string()).or_default() += 1;
    }
    // The clones of a family share their PGs.
    assert!(families.values().all(|&clones| clones <= 64), "{families:?}");
    cluster.nacre(&["image", "export", "rbd/c999", "copy"])?;
    assert!(std::fs::read(cluster.path("copy"))?.starts_with(&std::fs::read("/etc/passwd")?));
    Ok(())
}

#[test]
fn removing_a_pool_names_its_buckets_and_warns_if_images_cannot_be_checked() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    cluster.nacre(&words("pool create s3 --pg-num 4 --application rgw"))?;
    cluster.fails_saying(&words("pool rm s3"), &["all S3 buckets"])?;
    cluster.nacre(&words("config set mon mon_allow_pool_delete true"))?;
    cluster.nacre(&["auth", "get", "client.ops", "--cap", "mon=allow *", "-o", "ops"])?;
    let done = cluster
        .command(&words("--cluster ops pool rm s3 s3 --yes-i-really-really-mean-it"))
        .output()?;
    says(&String::from_utf8(done.stderr)?, &["warning: cannot check whether images are in use"])?;
    says(&String::from_utf8(done.stdout)?, &["removed"])
}

#[test]
fn a_pool_that_returns_from_size_one_needs_two_replicas_again() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let typed = |line: &str| cluster.nacre(&line.split(' ').collect::<Vec<_>>());
    typed("pool create rbd --pg-num 4")?;
    typed("config set mon mon_allow_pool_size_one true")?;
    for (size, min_size) in [(1, 1), (3, 2)] {
        typed(&format!("pool set rbd size {size} --yes-i-really-mean-it"))?;
        assert_eq!(cluster.json(&["pool", "get", "rbd"])?["min_size"], min_size);
    }
    Ok(())
}
