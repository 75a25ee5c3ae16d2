//! Runs the command blocks of the pages on growth, plans and placement groups.

use crate::growth::clients::TIMEOUT;
use anyhow::{Result, bail, ensure};
use nacre_admin::pg::Pg;
use nacre_tests::cluster::{alone, fails, says, wait_for};
use nacre_tests::machines::Machines;
use nacre_tests::page::{blocks, section};
use nacre_tests::tool::{nacre, run};

/// Waits until all PGs are clean, nothing is queued, and `osd` has a replica.
fn wait_settled(machines: &Machines, osd: u32) -> Result<()> {
    let ask = |line: &str| run(&mut machines.shell("1", line));
    wait_for("the end of the movement", TIMEOUT, || {
        let pgs: Vec<Pg> = serde_json::from_str(&ask("nacre pg ls --json")?)?;
        let status = ask("nacre status")?;
        ensure!(!status.contains("moving:"), "{status}");
        Ok(pgs.iter().all(|pg| pg.is("clean")) && pgs.iter().any(|pg| pg.acting.contains(&osd)))
    })
}

#[test]
fn the_pages_work_as_typed() -> Result<()> {
    let _alone = alone();
    let growing = include_str!("../../../docs/operations/growing.md");
    let placement = include_str!("../../../docs/operations/placement.md");
    let plans = section(placement, "Plan and revert a change");
    let counts = section(placement, "Placement groups");
    let [start, forecast, own_rule, drain, is_empty] = blocks(growing, "")[..] else {
        bail!("the page has other blocks than this test expects");
    };
    let mut machines = Machines::with_hosts(&nacre(), "127.0.46", 4)?;
    machines.types("1", "truncate -s 2G nvme1n1 nvme2n1 nvme3n1")?;
    machines.types("1", &start.replace("/dev/", ""))?;
    machines.types("1", "nacre object put rbd/o /etc/passwd")?;
    // Their periodic reviews would make a plan stale at a time that the test cannot know.
    machines.types("1", "nacre config set mon mon_pg_autoscale false; nacre balancer off")?;
    wait_settled(&machines, 0)?;
    says(&machines.types("1", forecast)?, &["osd.4", "one replica per host", "nacre host add"])?;
    let small = machines.shell("1", "nacre host plan h2 --disk-size 330M").output()?;
    says(&String::from_utf8(small.stderr)?, &["refuses a disk of less than 1 GiB"])?;
    let mut join = machines.shell("2", "nacre join TOKEN --disk none --plan");
    says(&fails(&mut join)?, &["no token was used", "nacre host plan"])?;
    for host in ["2", "3", "4"] {
        machines.types("1", "nacre host add")?;
        machines.types(host, "nacre join TOKEN --disk /dev/nvme1n1")?;
    }
    wait_for("the host rule", TIMEOUT, || {
        Ok(machines.types("1", "nacre pool get rbd rule")?.contains("replicated_rule"))
    })?;
    wait_settled(&machines, 5)?;

    let printed = machines.types("1", &blocks(plans, "").concat())?;
    says(&printed, &["least possible", "is reverted"])?;
    wait_settled(&machines, 3)?;

    machines.types("1", "nacre osd set norebalance")?;
    machines.types("1", drain)?;
    says(&machines.types("1", "nacre osd df; nacre osd unset norebalance")?, &["up,draining"])?;
    wait_for("the drain", TIMEOUT, || machines.types("1", is_empty).map(|_| true))?;
    says(&machines.types("1", "nacre osd df")?, &["up,drained"])?;
    machines.types("1", own_rule)?;
    says(&machines.types("1", "nacre pool get rbd rule")?, &["disks"])?;
    machines.types("1", &blocks(counts, "").concat())?;
    says(&machines.types("1", "nacre pool ls")?, &["auto"])?;
    machines.types("1", "nacre object get rbd/o - | cmp - /etc/passwd").map(drop)
}
