//! Machines that are reinstalled, removed and renumbered.

use crate::maintenance::TIMEOUT;
use anyhow::Result;
use nacre_tests::cluster::{alone, fails, says, wait_for};
use nacre_tests::machines::{Machines, lines_of};
use nacre_tests::node::is_root;
use nacre_tests::tool::{nacre, run};

pub const READ: &str = "nacre object get rbd/o - | cmp - /etc/passwd";

pub fn installed(subnet: &str) -> Result<Machines> {
    let mut machines = Machines::new(&nacre(), subnet)?;
    for (host, line) in lines_of(include_str!("../../../docs/operations/install.md")) {
        machines.types(host, line)?;
    }
    machines.types("1", "nacre object put rbd/o /etc/passwd")?;
    machines.wait_healthy()?;
    Ok(machines)
}

fn lose(machines: &mut Machines, host: &str) -> Result<()> {
    machines.power_off(host)?;
    wait_for("the loss to be noticed", TIMEOUT, || {
        says(&machines.types("1", "nacre health")?, &["MON_DOWN", "OSD_DOWN"]).map(|()| true)
    })
}

#[test]
fn a_reinstalled_machine_replaces_its_monitor_and_a_lost_one_is_removed() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.4")?;
    machines.types("1", "nacre host add")?;
    let twin = "bin2/installed join TOKEN --name h2 --address 127.0.4.9 --dir twin";
    says(&fails(&mut machines.shell("2", twin))?, &["machine called 'h2'", "--name"])?;
    says(&fails(&mut machines.shell("1", "nacre host rm h3"))?, &["is running"])?;

    lose(&mut machines, "3")?;
    machines.types("1", "rm -r h3; nacre osd rm osd.2 --yes-i-really-mean-it; nacre host add")?;
    machines.types("3", "nacre join TOKEN --disk /dev/nvme1n1=nacre:osd.2")?;
    machines.wait_healthy()?;

    lose(&mut machines, "2")?;
    says(&fails(&mut machines.shell("1", "nacre host rm h2"))?, &["--yes-i-really-mean-it"])?;
    says(&machines.types("1", "nacre host rm h2 --yes-i-really-mean-it")?, &["osd.1", "mon.h2"])?;
    says(&machines.types("1", "nacre health")?, &["MON_TOO_FEW"])?;
    assert!(!machines.types("1", "nacre osd tree")?.contains("h2"));

    // It comes back after all, with its directories.
    machines.types("1", "nacre host add")?;
    machines.types("2", "nacre join TOKEN --disk /dev/nvme1n1=nacre:osd.1")?;
    machines.wait_healthy()?;
    machines.types("1", READ).map(drop)
}

#[test]
fn all_machines_get_new_addresses() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.5")?;
    ["1", "2", "3"].iter().try_for_each(|host| machines.power_off(host))?;
    let edit =
        r"sed -i 's/127\.0\.5\./127.0.6./' h?/*/settings.toml h?/*/keyring.nacre admin1.nacre";
    machines.types("1", edit)?;
    std::thread::scope(|scope| {
        let shells = ["1", "2", "3"]
            .map(|host| machines.shell(host, &format!("nacre host start --dir h{host}")));
        let all = shells.map(|mut shell| scope.spawn(move || run(&mut shell)));
        all.into_iter().try_for_each(|thread| thread.join().expect("no panic").map(drop))
    })?;
    machines.wait_healthy()?;
    wait_for("the monmap", TIMEOUT, || {
        Ok(machines.types("1", "nacre mon dump")?.matches("127.0.6.").count() == 3)
    })?;
    machines.types("1", READ).map(drop)
}

#[test]
fn root_on_a_surviving_monitor_administers_the_cluster() -> Result<()> {
    let _alone = alone();
    if !is_root() {
        return Ok(());
    }
    let mut machines = installed("127.0.7")?;
    machines.power_off("1")?;
    let on_h2 = format!(
        "mkdir etc && cp /etc/passwd etc && unshare -m sh -ec 'mount --bind etc /etc; mount -t tmpfs t /var/lib
         ln -s $PWD/h2 /var/lib/nacre; unset NACRE_CLUSTER; export HOME=$PWD; {READ}; nacre auth ls'"
    );
    says(&machines.types("2", &on_h2)?, &["client.admin-h2"])?;
    assert!(machines.path("etc/nacre/admin.nacre").exists());
    Ok(())
}
