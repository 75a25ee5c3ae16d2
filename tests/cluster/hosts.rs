//! Machines that join: the operations page as it stands, line by line, on three addresses of this
//! machine.

use anyhow::ensure;
use nacre_tests::cluster::{alive, alone, fails, says, send_signal, wait_for};
use nacre_tests::machines::{Machines, lines_of};
use nacre_tests::sample::{assert_same_file, noise};
use nacre_tests::tool::nacre;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn the_operations_page_makes_a_cluster_of_three_machines() -> anyhow::Result<()> {
    let _alone = alone();
    let mut machines = Machines::new(&nacre(), "127.0.0")?;
    // Nobody's data is overwritten, whatever it is, and nothing is left of the attempt.
    std::fs::write(machines.path("full"), noise(2, 1 << 20))?;
    std::fs::File::options().write(true).open(machines.path("full"))?.set_len(2 << 30)?;
    let refused = fails(&mut machines.shell("1", "nacre init --disk full"))?;
    says(&refused, &["full holds data of no known kind", "--disk full=data"])?;
    let page = include_str!("../../docs/operations/install.md");
    let mut count = 0;
    for (host, line) in lines_of(page) {
        count += 1;
        let used = machines.token.clone();
        machines.types(host, line)?;
        if line.starts_with("nacre join") && host == "2" {
            let again = fails(&mut machines.shell("3", line))?;
            says(&again, &["used already, by h2", "nacre host add"])?;
            ensure!(machines.token == used);
        }
    }
    ensure!(count >= 10, "the page has {count} lines to type");
    let stat = machines.types("1", "nacre mon stat")?;
    says(&stat, &["3 mons"])?;
    std::fs::write(machines.path("file"), noise(1, 3 << 20))?;
    machines.types("1", "nacre object put rbd/x file")?;
    // Any one may fail, and the others' daemons can restart meanwhile.
    for (lost, other) in [("1", "2"), ("2", "3"), ("3", "1")] {
        machines.power_off(lost)?;
        let osd: i32 =
            machines.types(other, &format!("cat h{other}/pids/osd.*"))?.trim().parse()?;
        send_signal(osd, libc::SIGKILL)?;
        wait_for("the OSD to end", TIMEOUT, || Ok(!alive(osd)))?;
        wait_for("the OSD to start", TIMEOUT, || {
            machines.types(other, &format!("nacre host start --dir h{other}")).map(|_| true)
        })?;
        machines.types(other, "nacre object get rbd/x again && nacre object put rbd/y file")?;
        assert_same_file(&machines.path("file"), &machines.path("again"))?;
        machines.types(lost, &format!("nacre host start --dir h{lost}"))?;
        machines.wait_healthy()?;
    }
    // What is there is not made again, nor made part of something else.
    says(&fails(&mut machines.shell("2", "nacre init"))?, &["of cluster", "already"])?;
    says(
        &machines.types("1", "nacre init --disk /dev/nvme1n1")?,
        &["runs, with mon.h1 and osd.0"],
    )?;
    // A disk that died is replaced.
    machines.types("1", "nacre host stop --dir h3 && nacre osd rm osd.2 --yes-i-really-mean-it")?;
    std::fs::File::create(machines.path("spare"))?.set_len(2 << 30)?;
    machines.types("1", "nacre host add")?;
    says(&machines.types("3", "nacre join TOKEN --disk spare")?, &["osd.2"])?;
    says(
        &fails(&mut machines.shell("2", "nacre join nacre1.nonsense"))?,
        &["copy the whole line"],
    )?;
    says(
        &fails(
            &mut machines
                .shell("1", "nacre osd format /dev/nvme1n1 --dir new --address 127.0.0.1:0"),
        )?,
        &["in use by"],
    )?;
    // The right to add daemons is gone with the joining.
    let left = machines.types("1", "nacre auth ls")?;
    ensure!(!left.contains("client.host-"), "{left}");
    Ok(())
}
