//! `nacre mon rm`: removes monitors without losing the quorum.

use super::Context;
use crate::output;
use anyhow::Context as _;
use nacre_admin::mon::{Quorum, QuorumStatus, Rm};
use std::time::Duration;

/// Longer than the leader takes to notice that a monitor is silent.
const FAILURE_DETECTION: Duration = Duration::from_millis(3500);

/// If a running monitor is to go, waits until the leader knows of all earlier failures.
fn settled_quorum(context: &Context, names: &[String]) -> anyhow::Result<Quorum> {
    let quorum = context.ask(&QuorumStatus {})?;
    if !names.iter().any(|name| quorum.quorum_names.contains(name)) {
        return Ok(quorum);
    }
    std::thread::sleep(FAILURE_DETECTION);
    context.ask(&QuorumStatus {})
}

pub(super) fn remove(context: &Context, name: String) -> anyhow::Result<()> {
    settled_quorum(context, std::slice::from_ref(&name))?;
    context.run(&Rm { name })
}

pub(super) fn remove_pair(context: &Context, mut names: [String; 2]) -> anyhow::Result<()> {
    let quorum = settled_quorum(context, &names)?;
    for name in &names {
        anyhow::ensure!(
            quorum.monmap.mons.iter().any(|mon| mon.name == *name),
            "there is no mon.{name}, so none was removed: name only those that `nacre mon dump` lists"
        );
    }
    anyhow::ensure!(names[0] != names[1], "name two different monitors");
    let staying = quorum.monmap.mons.len() - 2;
    let silent = quorum.outside_quorum.iter().filter(|name| !names.contains(name)).count();
    anyhow::ensure!(
        2 * silent < staying,
        "the other monitors would have no quorum, so none was removed: see `nacre mon stat`"
    );
    // One that is down goes first, and otherwise the leader, while three can still elect another.
    names.sort_by_key(|name| {
        (quorum.quorum_names.contains(name), quorum.quorum_leader_name.as_ref() != Some(name))
    });
    for name in &names {
        context.ask(&Rm { name: name.clone() }).with_context(|| format!("the removal of mon.{name} is not confirmed (keep both running, and see `nacre mon dump`)"))?;
    }
    output::print(context.format, &serde_json::json!({"removed": names}), |_| {
        format!("mon.{} are removed: stop them", names.join(" and mon."))
    });
    Ok(())
}
