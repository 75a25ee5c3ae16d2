//! Which machines the cluster has: checks for one that joins, and `nacre host rm`.

use super::disks::is_known;
use super::machine::Machine;
use crate::osd_local;
use anyhow::{bail, ensure};
use nacre_admin::{auth, crush, mon, osd};
use nacre_console::{Context, monitor_host, output};
use nacre_procedures::osd_removal::{self, Confirmation};
use nacre_process::background::{DaemonName, daemons};
use nacre_types::OsdId;
use serde_json::json;
use std::net::SocketAddr;

/// Refuses a name under which a machine at another address has joined.
pub fn check_name(context: &Context, machine: &Machine) -> anyhow::Result<()> {
    let name = &machine.name;
    osd_local::check_host_name(context, name)?;
    let (quorum, osds) =
        (context.ask(&mon::QuorumStatus {})?, context.ask(&osd::Dump::default())?.osds);
    if let Some(own) = own_name(machine, &quorum, &osds)? {
        ensure!(
            own == *name,
            "this machine has joined as '{own}', and under two names it would count as two failure \
             domains. Nothing was added: repeat the command with --name {own}"
        );
        return Ok(());
    }
    // A reinstalled machine may have a new address. Its disks show who it is.
    let labels = machine.labels();
    let is_own = |osd: &&osd::Osd| osd.host == *name;
    if osds.iter().filter(is_own).any(|osd| labels.iter().any(|label| label.uuid == osd.uuid))
        && osds.iter().filter(is_own).all(|osd| osd.up == 0)
    {
        return Ok(());
    }
    let mons = quorum.monmap.mons.iter().filter(|mon| mon.name == *name);
    let mons = mons.map(|mon| &mon.addr);
    let osds = osds.iter().filter(|osd| osd.host == *name).map(|osd| &osd.public_addr);
    let mut addresses = mons.chain(osds).filter_map(|address| address.parse::<SocketAddr>().ok());
    if let Some(other) = addresses.find(|address| address.ip() != machine.address) {
        bail!(
            "the cluster has a machine called '{name}' at {}. Nothing was added: repeat the command \
             with another --name, or remove that machine with `nacre host rm {name}`",
            other.ip()
        );
    }
    Ok(())
}

/// The name that this machine's daemons have, if any is still in the cluster. Among several, the
/// one that was asked for counts.
fn own_name(
    machine: &Machine,
    quorum: &mon::Quorum,
    osds: &[osd::Osd],
) -> anyhow::Result<Option<String>> {
    let name = |daemon: DaemonName| match daemon {
        DaemonName::Mon(name) => {
            quorum.monmap.mons.iter().any(|mon| mon.name == name).then_some(name)
        }
        DaemonName::Osd(id) => {
            let own = osds
                .iter()
                .find(|osd| osd.osd == id && is_known(&machine.folder, id, &osd.uuid))?;
            // It may have been moved to another machine since.
            let address: SocketAddr = own.public_addr.parse().ok()?;
            (address.ip() == machine.address || own.host == machine.name).then(|| own.host.clone())
        }
        DaemonName::Mds(_) => None,
    };
    let names: Vec<String> = daemons(&machine.folder)?.into_iter().filter_map(name).collect();
    Ok(names.into_iter().max_by_key(|name| *name == machine.name))
}

/// Removes a stopped machine's OSDs, monitor, CRUSH bucket and administrator.
pub fn remove(context: &Context, name: &str, confirmed: &Confirmation) -> anyhow::Result<()> {
    let (quorum, osds) =
        (context.ask(&mon::QuorumStatus {})?, context.ask(&osd::Dump::default())?.osds);
    let ids: Vec<OsdId> =
        osds.iter().filter(|osd| osd.host == name).map(|osd| OsdId(osd.osd)).collect();
    let has_monitor = quorum.monmap.mons.iter().any(|mon| mon.name == name);
    let nodes = context.ask(&osd::Tree {})?.nodes;
    let has_bucket = nodes.iter().any(|node| node.kind == "host" && node.name == name);
    let admin = monitor_host::entity(name);
    let has_admin = context.ask(&auth::Ls {})?.auth_dump.iter().any(|one| one.entity.0 == admin);
    ensure!(
        has_monitor || has_bucket || has_admin || !ids.is_empty(),
        "the cluster has no host '{name}': `nacre osd tree` and `nacre mon dump` list them"
    );
    ensure!(
        context.credentials()?.entity != admin,
        "this would revoke your own credential: run the command on another machine"
    );
    ensure!(
        quorum.monmap.mons.len() != 2 || !quorum.quorum_names.iter().any(|voter| voter == name),
        "the quorum needs mon.{name}: run `nacre mon rm {name}` before you stop its daemons"
    );
    ensure!(
        !has_monitor || quorum.outside_quorum.iter().any(|down| down == name),
        "mon.{name} is running: stop the daemons of {name} first. If they have just stopped, repeat \
         the command once `nacre health` shows MON_DOWN"
    );
    osd_removal::check(context, &ids, confirmed)?;
    let mut removed: Vec<String> = ids.iter().map(OsdId::to_string).collect();
    // The OSDs go first, because their guard can still refuse, and then nothing must be gone.
    if !ids.is_empty() {
        context.ask(&confirmed.removal(&ids))?;
    }
    if has_monitor {
        context.ask(&mon::Rm { name: name.into() })?;
        removed.push(format!("mon.{name}"));
    }
    if has_admin {
        context.ask(&auth::Rm { entity: admin.clone().into() })?;
        removed.push(admin.to_string());
    }
    if has_bucket {
        context.ask(&crush::Rm { name: name.into(), yes: false })?;
    }
    output::print(context.format, &json!({"host": name, "removed": removed}), |_| {
        let with = if removed.is_empty() { "" } else { ", with " };
        format!("Removed {name}{with}{}.", removed.join(", "))
    });
    Ok(())
}
