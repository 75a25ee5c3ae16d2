//! The CSI driver and the Docker plugin of a release, through an upgrade of the cluster.

use crate::csi::kubelet::{MIB, RWO, Site, usage};
use crate::csi::{docker, encryption};
use anyhow::{Result, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::releases::{self, Release};
use nacre_tests::tool::{nacre, run};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(180);

fn upgrade_cluster(site: &Site) -> Result<()> {
    let new = |args: &[&str]| {
        let mut command = Command::new(nacre());
        command.env("NACRE_CLUSTER", site.cluster.dir().join("admin.nacre"));
        run(command.args(args).current_dir(site.cluster.path("")))
    };
    for daemon in site.cluster.daemons()? {
        site.cluster.dev("stop", &daemon)?;
        new(&["dev", "start", &daemon, "--dir", "cluster"])?;
        site.cluster.wait_clean(TIMEOUT)?;
    }
    new(&["upgrade", "finish"]).map(drop)
}

fn holds(text: &'static str) -> impl Fn(&Path) -> Result<()> {
    move |dir| {
        ensure!(fs::read_to_string(dir.join("file"))? == text, "the file is not '{text}'");
        Ok(())
    }
}

#[test]
fn an_old_controller_works_through_finish_and_a_new_one_knows_its_ids() -> Result<()> {
    releases::for_each_compatible(upgrade_the_driver)
}

fn upgrade_the_driver(old: &Release) -> Result<()> {
    let Some(site) = Site::of(old.program.clone())? else { return Ok(()) };
    let (mut node, ext4) = (site.node("a")?, usage("ext4", RWO));
    let volume = site.create("pvc-1", 32 * MIB, &ext4, None)?;
    node.pod(&volume, &ext4, |dir| Ok(fs::write(dir.join("file"), "before")?))?;
    let before = site.snapshot(&volume, "before")?;
    node.stage(&volume, &ext4)?;
    let running = node.publish(&volume, &ext4, "running", false)?;

    upgrade_cluster(&site)?;
    fs::write(running.join("file"), "after")?;
    site.expand(&volume, 64 * MIB)?;
    let restored = site.create("pvc-2", 32 * MIB, &ext4, Some(before.clone()))?;
    node.pod(&restored, &ext4, holds("before"))?;
    site.delete(&restored)?;

    site.restart_controller(&nacre())?;
    let encrypted = encryption::create(&site, "encrypted", 32, None)?;
    ensure!(node.stage(&encrypted, &ext4).is_err(), "an old node has mounted plaintext");
    node.program = nacre();
    node.restart()?;
    node.unpublish(&volume, "running")?;
    node.unstage(&volume)?;
    assert_eq!(site.create("pvc-1", 64 * MIB, &ext4, None)?.volume_id, volume.volume_id);
    node.pod(&volume, &ext4, holds("after"))?;
    let restored = site.create("pvc-3", 32 * MIB, &ext4, Some(before))?;
    node.pod(&restored, &ext4, holds("before"))?;
    site.delete(&volume)
}

#[test]
fn a_new_docker_plugin_knows_the_containers_of_the_old_one() -> Result<()> {
    releases::for_each_compatible(upgrade_the_plugin)
}

fn upgrade_the_plugin(old: &Release) -> Result<()> {
    let Some(site) = Site::of(old.program.clone())? else { return Ok(()) };
    let Some(_files) = docker::Files::claim()? else { return Ok(()) };
    let mut node = site.node("a")?;
    docker::serve(&mut node)?;
    let create = json!({ "Name": "db", "Opts": { "size": "16M", "fstype": "ext4" } });
    docker::post("Create", &create.to_string())?;
    let (mounted, second) = (docker::mount("db")?, json!({ "Name": "db", "ID": "2" }).to_string());
    docker::post("Mount", &second)?;
    fs::write(mounted.join("file"), "old")?;

    node.program = nacre();
    docker::serve(&mut node)?;
    docker::ask("Unmount", "db")?;
    let removal = docker::ask("Remove", "db")?;
    ensure!(removal.is_some_and(|reply| reply["Err"].is_string()), "a volume in use was removed");
    holds("old")(&mounted)?;
    docker::post("Unmount", &second)?;
    wait_for("the unmount", TIMEOUT, || Ok(!mounted.exists()))
}
