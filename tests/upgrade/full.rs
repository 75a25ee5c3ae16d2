//! A backfill from a primary of level 1 to an upgraded OSD that runs out of room.

use crate::load::TIMEOUT;
use crate::mixed::command;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, wait_for};
use nacre_tests::nbd::NbdClient;
use nacre_tests::releases;
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};

#[test]
#[ignore = "needs a release of level 1"]
fn a_backfill_from_an_old_primary_waits_for_room_and_then_completes() -> Result<()> {
    let _alone = alone();
    let old = releases::of_level(1)?;
    let mut cluster = Cluster::of(old.program.clone(), &["--osds", "4", "--size", "1G"])?;
    cluster.line("pool create rbd --pg-num 1")?;
    let socket = cluster.serve_nbd()?;
    let new = |line: &str| run(&mut command(&cluster, &nacre(), line));
    let place = |osds: &str| {
        new(&format!("pg upmap 1.0 {osds}"))?;
        wait_for("the move", TIMEOUT, || {
            let pg = &cluster.json(&["pg", "ls"])?[0];
            let acting = pg["acting"].to_string().replace(',', " ");
            Ok(acting == format!("[{osds}]") && pg["state"] == "active+clean")
        })
    };
    cluster.dev("stop", "osd.3")?;
    new("dev start osd.3 --dir cluster")?;
    place("0 1 2")?;
    cluster.line("image create rbd/disk --size 96M")?;
    let mut disk = NbdClient::connect(&socket, "rbd/disk", TIMEOUT)?;
    let mut expected = noise(1, 96 << 20);
    // More writes than the log keeps, so that the move is a backfill.
    for (at, piece) in (0..).step_by(1 << 16).zip(expected.chunks(1 << 16)) {
        disk.write(at, piece)?;
    }
    new("osd set-nearfull-ratio 0.01")?;
    new("osd set-backfillfull-ratio 0.02")?;
    new("pg upmap 1.0 0 1 3")?;
    wait_for("the refusal", TIMEOUT, || Ok(cluster.pgs()?[0].state.contains("toofull")))?;
    for at in (0..expected.len()).step_by(4 << 20) {
        expected[at..][..4096].copy_from_slice(&noise(at as u64 + 2, 4096));
        disk.write(at as u64, &expected[at..][..4096])?;
    }
    new("osd set-backfillfull-ratio 0.9")?;
    place("0 1 3")?;
    place("3 0 1")?;
    cluster.line("image export rbd/disk copy")?;
    ensure!(std::fs::read(cluster.path("copy"))? == expected, "osd.3 has other data");
    cluster.assert_alive()
}
