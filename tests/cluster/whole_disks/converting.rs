//! Conversions and formats, also ones that are killed.

use crate::whole_disks::{Site, TIMEOUT};
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{alone, says};
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Kills a command as soon as `path` exists. It may have ended by then.
fn kill_at(site: &Site, host: &str, line: &str, path: &str) -> Result<()> {
    let mut child = site.shell(host, &format!("exec {line}")).stdout(Stdio::null()).spawn()?;
    let deadline = Instant::now() + TIMEOUT;
    while !site.path(path).exists() && child.try_wait()?.is_none() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
    child.kill()?;
    ensure!(child.wait()?.code().is_none_or(|code| code == 0), "{line} failed before {path}");
    Ok(())
}

#[test]
fn an_osd_is_converted_without_risk_and_through_kills() -> Result<()> {
    let _alone = alone();
    let Some(mut site) = Site::new("127.0.51", &["a", "b", "c", "d"])? else { return Ok(()) };
    site.run("1", "nacre init --disk $a --index-in-dir")?;
    site.join("2", "--disk $b --index-in-dir")?;
    site.join("3", "--disk $c --index-in-dir")?;
    site.fill("")?;
    let said = site.run("1", "nacre device eject $a --dir h1")?;
    says(&said, &["not a whole disk"])?;
    site.new_token()?;
    for disk in ["$a", "$a=nacre:osd.0"] {
        site.refuses(
            "1",
            &format!("nacre join TOKEN --disk {disk}"),
            &["is a member", "ejected-"],
        )?;
    }
    site.new_token()?;
    site.refuses("2", "nacre join TOKEN --disk $a", &["is a member", "was on h1"])?;
    site.run("1", said.split_once("run: ").context("no way back")?.1)?;
    site.refuses("1", "nacre device convert $b --dir h1", &["no OSD", "uses"])?;
    site.refuses(
        "1",
        "nacre device convert $a --dir h1",
        &["nowhere to go", "--reduce-redundancy"],
    )?;
    let in_place = "nacre device convert $a --dir h1 --reduce-redundancy";
    site.run("1", "nacre pool create two --pg-num 8 --size 2")?;
    site.refuses("1", in_place, &["pool 'two'", "1 of the 2 copies"])?;
    site.run("1", "nacre pool set two size 3")?;
    site.wait_clean()?;
    // While it waits, while it formats, and between the format and the start.
    for path in ["h1/converting", "h1/new/lost+found", "h1/new/keyring.nacre"] {
        if !site.path("h1/osd.0/lost+found").exists() {
            kill_at(&site, "1", in_place, path)?;
        }
    }
    if site.path("h1/converting").exists() {
        site.refuses("1", "nacre device convert $b --dir h1", &["osd.0 is not finished"])?;
        site.run("1", in_place)?;
    }
    site.refuses("1", in_place, &["whole disk already"])?;
    site.wait_clean()?;

    // With a second disk, the data moves there first. Its format is killed too.
    site.new_token()?;
    kill_at(&site, "2", "nacre join TOKEN --disk $d", "h2/new/osd.toml")?;
    site.join("2", "--disk $d")?;
    let page = include_str!("../../../docs/operations/disks.md");
    let line = page.lines().find(|line| line.starts_with("nacre device convert"));
    let line = line.context("the page has no such line")?.replace("/dev/nvme1n1", "$b");
    says(&site.run("2", &format!("{line} --dir h2"))?, &["osd.1 is a whole disk"])?;
    site.wait_clean()?;
    says(&site.run("1", "nacre osd dump --json | grep -c '\"uuid\"'")?, &["4"])?;

    // Only converted disks are left to serve the data.
    site.run("3", "nacre host stop osd.2 --dir h3")?;
    site.verify()
}
