//! Crash reports, mutes, the audit log, `log -f` and support bundles, through the real binary.

mod bundle;
mod crashes;
mod logs;

use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::page::type_page;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

/// A `nacre` command that keeps gateways' crash reports in the test's folder.
fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
    command.env("NACRE_CRASH_DIR", cluster.path("gateways"));
    command
}

fn nacre(cluster: &Cluster, line: &str) -> Result<String> {
    nacre_tests::tool::run(&mut command(cluster, line))
}

/// A command that runs until it is dropped.
struct Background {
    child: Child,
    output: PathBuf,
}

impl Background {
    fn start(cluster: &Cluster, line: &str) -> Result<Background> {
        let output = cluster.path(&format!("{line}.out"));
        let file = File::create(&output)?;
        let child = command(cluster, line).stdout(file.try_clone()?).stderr(file).spawn()?;
        Ok(Background { child, output })
    }

    fn wait_for(&self, text: &str) -> Result<String> {
        let read = || fs::read_to_string(&self.output);
        wait_for(text, TIMEOUT, || says(&read()?, &[text]).map(|()| true))?;
        Ok(read()?)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn the_manual_works_and_mistakes_are_explained() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G", "--osds", "1"])?;
    let printed = type_page(&cluster, include_str!("../../docs/operations/support.md"))?;
    says(
        &printed,
        &["[MUTED] OSDMAP_FLAGS", "muted by client.admin", "health unmute code=", "README.txt"],
    )?;
    for (line, why) in [
        ("health mute OSD_DWON", "not a health code"),
        ("health mute OSD_DOWN", "not failing"),
        ("health mute OSD_DOWN 4", "such as 4h"),
        ("health mute OSD_DOWN 999999999999999999w", "such as 4h"),
        ("health --check mute OSD_DOWN", "cannot be used"),
        ("crash info x", "no crash report 'x'"),
        ("crash archive x", "no crash report 'x'"),
        ("crash archive", "required"),
        ("crash archive-all", "nacre crash archive --all"),
        ("crash ls --dir absent", "cannot read absent"),
        ("-w", "nacre log --follow"),
        ("audit --since yesterday", "such as 2h"),
        ("audit --since 1h --until 2h", "earlier"),
        ("support-bundle -o bundle.tar.gz", "exists"),
        ("support-bundle -o absent/b.tar.gz", "cannot write"),
    ] {
        cluster.fails_saying(&line.split(' ').collect::<Vec<_>>(), &[why])?;
    }
    Ok(())
}
