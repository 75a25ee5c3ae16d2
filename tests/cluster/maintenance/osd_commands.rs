//! The commands that OSDs serve, across releases, and the latencies that they report.

use crate::maintenance::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_admin::osd_daemon::perf::Counters;
use nacre_admin::osd_perf::Latencies;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::releases::{self, Release};
use nacre_tests::tool::nacre;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn old_and_new_command_lines_work_with_each_others_osds() -> Result<()> {
    let _alone = alone();
    releases::for_each_compatible(ask_each_others_osds)
}

fn ask_each_others_osds(old: &Release) -> Result<()> {
    for (daemons, client) in [(old.program.clone(), nacre()), (nacre(), old.program.clone())] {
        let lacks_counters = daemons != nacre() && old.level == 1;
        let mut cluster = Cluster::of(daemons, &["--size", "1G"])?;
        cluster.nacre(&words("pool create rbd --pg-num 1"))?;
        cluster.wait_clean(TIMEOUT)?;
        cluster.use_program(client);
        let json = |line| cluster.json(&words(line));
        assert_eq!(json("osd status 0")?["pgs"][0]["pgid"], "1.0");
        assert_eq!(json("pg query 1.0")?["peering_state"], "Active");
        assert_eq!(json("pg list-unfound 1.0")?["num_unfound"], 0);
        cluster.fails_saying(&words("pg mark-unfound-lost 1.0 revert"), &["no unfound objects"])?;
        says(&cluster.nacre(&words("explain op rbd/o --as client.admin"))?, &["would serve it"])?;
        if lacks_counters {
            cluster.fails_saying(&words("osd perf 0"), &["upgrade it"])?;
        }
        wait_for("sampled operations", TIMEOUT, || {
            json("object bench rbd --objects 1 --seconds 0.5")?;
            Ok(json("top --once")?["rows"][0]["pool"] == "rbd"
                && json("why-slow rbd")?["writes"].is_object())
        })?;
        for kind in ["scrub", "deep-scrub", "repair"] {
            assert_eq!(cluster.json(&["pg", kind, "1.0"])?["scheduled"], kind);
        }
    }
    Ok(())
}

#[test]
fn osd_perf_shows_recent_latencies_and_cumulative_counters() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&words("pool create rbd --pg-num 1"))?;
    let perf = || cluster.told::<Latencies>(&["osd", "perf"]);
    wait_for("one primary and three replicas", TIMEOUT, || {
        cluster.nacre(&words("object bench rbd --objects 1 --rw read --qd 1 --seconds 0.2"))?;
        let perf = perf()?;
        let primaries = perf.osds.iter().filter(|osd| osd.write_latency_us > Some(0)).count();
        let replicas = perf.osds.iter().filter(|osd| osd.commit_latency_us > Some(0)).count();
        ensure!((primaries, replicas) == (1, 3), "{perf:?}");
        Ok(perf.read_latency_us.is_some() && perf.write_latency_us.is_some())
    })?;
    wait_for("an idle cluster", TIMEOUT, || Ok(perf()?.write_latency_us.is_none()))?;
    says(&cluster.nacre(&["osd", "perf"])?, &["COMMIT (ms)", "osd.2"])?;

    let counters = |osd: u32| -> Result<Counters> {
        Ok(serde_json::from_value(cluster.json(&["osd", "perf", &osd.to_string()])?)?)
    };
    let acting = cluster.pgs()?.remove(0).acting;
    let replica = format!("osd.{}", acting[2]);
    cluster.nacre(&words("image create rbd/vm --size 1M"))?;
    cluster.dev("stop", &replica)?;
    let bench = cluster.json(&words("image bench rbd/vm --seconds 0.5"))?;
    let image = counters(acting[0])?.images.remove(0);
    assert_eq!(cluster.json(&words("image info rbd/vm"))?["id"], image.id);
    // A request that is sent again may be answered, and counted, again.
    assert!(Some(image.io.writes) >= bench["ops"].as_u64());
    assert_eq!(image.io.write_bytes, image.io.writes * 4096);
    cluster.dev("start", &replica)?;
    wait_for("recovery to be counted", TIMEOUT, || {
        let primary = counters(acting[0])?;
        Ok(primary.recovered_objects > 0 && primary.recovered_bytes >= 4096)
    })
}
