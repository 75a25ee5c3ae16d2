//! An index file system without free space.

use crate::whole_disks::{Site, TIMEOUT};
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{alone, says, wait_for};
use nacre_tests::mounts::Mount;
use nacre_tests::node::Process;
use nacre_tests::sample::noise;
use std::time::Duration;

/// A large write can fail as a whole and leave enough blocks for a checkpoint, so small ones follow.
const FILL: &str =
    "for bs in 1M 4k; do dd if=/dev/zero bs=$bs >>h1/osd.0/filler || sync -f h1/osd.0; done";

fn one_osd(subnet: &str) -> Result<Option<Site>> {
    let Some(site) = Site::new(subnet, &["a"])? else { return Ok(None) };
    site.run("1", "nacre init --disk $a")?;
    site.fill("--size 1 --min-size 1")?;
    Ok(Some(site))
}

#[test]
fn an_osd_starts_and_deletes_on_a_full_file_system() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_osd("127.0.45")? else { return Ok(()) };
    let reserve = site.path("h1/osd.0/reserve");
    site.run("1", "nacre object put p/spare sample")?;
    ensure!(reserve.exists());
    site.cut_power("1")?;
    site.run("1", &format!("nacre device mount $a --dir h1; {FILL}; nacre host start --dir h1"))?;
    ensure!(!reserve.exists());
    site.run("1", "nacre object rm p/spare")?;
    site.verify()?;
    site.run("1", "rm h1/osd.0/filler")?;
    wait_for("the reserve", TIMEOUT, || Ok(reserve.exists()))?;

    // A running OSD takes its reserve as well.
    let pid = site.run("1", "cat h1/pids/osd.0")?;
    site.run("1", FILL)?;
    site.run("1", "nacre object omap rm p/o key")?;
    wait_for("a checkpoint", TIMEOUT, || Ok(!reserve.exists()))?;
    site.run("1", &format!("nacre object get p/o - | cmp - sample && kill -0 {pid}")).map(drop)
}

#[test]
fn an_osd_outlasts_a_full_file_system_without_its_reserve_and_starts_there() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_osd("127.0.48")? else { return Ok(()) };
    let pid = site.run("1", "cat h1/pids/osd.0")?;
    let log = || std::fs::read_to_string(site.path("h1/log/osd.0.log"));
    // Each deletion makes the next checkpoint write. The filler takes what the reserve releases.
    let starve = |waits: usize| {
        wait_for("a checkpoint to fail", TIMEOUT, || {
            site.run("1", &format!("{FILL}; nacre object omap rm p/o absent"))?;
            Ok(log()?.matches("repeated when there is space").count() == waits)
        })
        .with_context(|| log().unwrap_or_default())
    };
    starve(1)?;
    // Longer than all retries for other errors take.
    std::thread::sleep(std::time::Duration::from_secs(8));
    site.verify()?;
    site.run("1", "rm h1/osd.0/filler")?;
    wait_for("space", TIMEOUT, || site.run("1", "nacre object put p/new sample").map(|_| true))?;
    // The journal takes writes before that, and the OSD looks for space only once a second.
    wait_for("the checkpoint", TIMEOUT, || Ok(log()?.contains("flush has succeeded")))?;
    site.run("1", &format!("kill -0 {pid}"))?;

    starve(2)?;
    for _ in 0..2 {
        site.cut_power("1")?;
        site.run(
            "1",
            &format!("nacre device mount $a --dir h1; {FILL}; nacre host start --dir h1"),
        )?;
        site.verify()?;
    }
    Ok(())
}

#[test]
fn compaction_does_not_make_a_small_index_report_full() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_osd("127.0.49")? else { return Ok(()) };
    // A fifth of the index, rewritten once. Each compaction takes as much again for a moment.
    for write in 0..2 * 50 {
        // Writes that outrun compaction do fill the index.
        if write % 8 == 0 {
            wait_for("compaction", TIMEOUT, || {
                let stat = rustix::fs::statvfs(site.path("h1/osd.0"))?;
                Ok(stat.f_bavail * stat.f_frsize > 150 << 20)
            })?;
        }
        std::fs::write(site.path("value"), noise(write + 1, 1 << 20))?;
        site.run("1", &format!("nacre object omap set p/{} key --file value", write % 50))?;
    }
    let log = site.run("1", "nacre log")?;
    ensure!(!log.contains("is full"), "{log}");
    Ok(())
}

#[test]
fn a_disk_that_omap_has_filled_takes_writes_again_after_deletions() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_osd("127.0.52")? else { return Ok(()) };
    let set = |number: u32| {
        std::fs::write(site.path("value"), noise(number.into(), 1 << 20))?;
        Ok::<_, anyhow::Error>(format!("nacre object omap set p/{number} key --file value"))
    };
    let mut count = 0;
    let refusal = loop {
        match site.run("1", &set(count)?) {
            Ok(_) => count += 1,
            Err(refusal) => break refusal,
        }
        ensure!(count < 1024, "a disk of 1 GiB has taken as much");
    };
    says(&refusal.to_string(), &["is full"])?;
    // The data area has 700 MiB, and the index's own file system takes only a tenth of that.
    ensure!(count >= 630, "writes were refused after {count} MiB");
    site.cut_power("1")?;
    site.run("1", "nacre host start --dir h1")?;
    site.run("1", "nacre --timeout 180 object omap get p/0 key >/dev/null")?;

    let pid = site.run("1", "cat h1/pids/osd.0")?;
    site.run("1", &format!("for n in $(seq 0 {}); do nacre object rm p/$n; done", count - 1))?;
    wait_for("space", TIMEOUT, || site.run("1", &set(0)?).map(|_| true))?;
    wait_for("compaction", TIMEOUT, || {
        let stat = rustix::fs::statvfs(site.path("h1/osd.0"))?;
        Ok(stat.f_bavail * 2 > stat.f_blocks)
    })?;
    site.run("1", &format!("kill -0 {pid}"))?;
    site.verify()
}

/// Fails unless `osd df` shows at least so much of the OSD as used.
fn await_use(site: &Site, percent: u64) -> Result<()> {
    wait_for("the OSD's report", Duration::from_secs(20), || {
        let df: serde_json::Value = serde_json::from_str(&site.run("1", "nacre osd df --json")?)?;
        let kib = |field: &str| df["summary"][field].as_u64().context("no summary");
        let used = 100 * kib("total_kb_used")? / kib("total_kb")?;
        ensure!(used >= percent, "writes were refused at {used} %");
        Ok(true)
    })
}

#[test]
#[ignore = "takes minutes"]
fn small_s3_objects_fill_the_whole_disk() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_osd("127.0.53")? else { return Ok(()) };
    std::fs::write(site.path("value"), noise(1, 16 << 10))?;
    site.run("1", "nacre pool create s3 --size 1 --min-size 1 --pg-num 8")?;
    let account: serde_json::Value =
        serde_json::from_str(&site.run("1", "nacre s3 user create alice --json")?)?;
    let [key, secret] = ["access_key", "secret_key"].map(|it| account[it].as_str().unwrap_or(""));
    let serve = "exec nacre s3 serve --listen 127.0.53.1:7480";
    let _gateway = Process::start(&mut site.shell("1", serve), &site.path("s3.log"))?;

    let curl = format!(
        "curl -sS --fail-with-body --aws-sigv4 aws:amz:us-east-1:s3 --user '{key}:{secret}' \
         -H x-amz-content-sha256:UNSIGNED-PAYLOAD"
    );
    let bucket = "http://127.0.53.1:7480/small";
    wait_for("a bucket", TIMEOUT, || {
        site.run("1", &format!("{curl} -X PUT {bucket}")).map(|_| true)
    })?;
    let put = format!(
        "{curl} --fail-early --parallel -w '\\n%{{http_code}} %{{url}}\\n' -T value \
         '{bucket}/[1-70000]' >replies || true"
    );
    site.run("1", &put)?;
    let replies = std::fs::read_to_string(site.path("replies"))?;
    let stored = Vec::from_iter(replies.lines().filter_map(|line| line.strip_prefix("200 ")));
    let others = replies.lines().filter(|line| !line.is_empty() && !line.starts_with("200 "));
    says(&Vec::from_iter(others).join("\n"), &["full"])?;
    await_use(&site, 90)?;

    for url in stored.iter().rev().take(100).chain(stored.iter().step_by(500)) {
        site.run("1", &format!("{curl} {url} | cmp - value"))?;
    }

    // So many objects have 594 MiB, and the data area has 700.
    ensure!(stored.len() >= 38_000, "writes were refused after {} objects", stored.len());
    site.verify()
}

#[test]
#[ignore = "takes minutes"]
fn snapshots_fill_the_whole_disk() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_osd("127.0.54")? else { return Ok(()) };
    std::fs::write(site.path("raw"), noise(1, 256 << 20))?;
    site.run("1", "nacre image import raw p/vm")?;

    let days = "for day in $(seq 5000); do nacre image snap create p/vm@$day && \
        nacre --timeout 30 image bench p/vm --qd 16 --duration 0.1 >/dev/null || exit; done";
    site.refuses("1", days, &["full"])?;
    await_use(&site, 90)?;
    site.run("1", "nacre image export p/vm@1 - | cmp - raw").map(drop)
}

#[test]
fn a_machine_starts_with_a_full_system_disk() -> Result<()> {
    let _alone = alone();
    let Some(site) = Site::new("127.0.47", &["a"])? else { return Ok(()) };
    let _system_disk = Mount::tmpfs(&site.path("h1"), 256)?;
    let checked = || {
        site.run("1", "nacre init --disk $a")?;
        site.fill("--size 1 --min-size 1")?;
        site.cut_power("1")?;
        site.run("1", "rm -f h1/pids/* h1/log/*; cat /dev/zero >>h1/filler || true")?;
        // Without space for a log or a process ID, and without a monitor at first.
        site.run("1", "nacre device mount $a --start --dir h1")?;
        site.run("1", "nacre host start --dir h1 && nacre object put p/new sample")?;
        site.verify()
    };
    let result = checked();
    site.run("1", "nacre host stop --dir h1 && test ! -e h1/osd.0/kv")?;
    result
}
