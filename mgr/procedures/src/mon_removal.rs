//! `nacre mon rm A B`: removes two monitors in the order that keeps the quorum.

use anyhow::Context as _;
use nacre_admin::mon::{Quorum, QuorumStatus, Rm};
use nacre_console::{Context, output};

fn safe_order(quorum: &Quorum, mut names: [String; 2]) -> anyhow::Result<[String; 2]> {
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
    Ok(names)
}

fn remove(context: &Context, name: &str) -> anyhow::Result<()> {
    context.ask(&Rm { name: name.into() }).with_context(|| {
        format!(
            "the removal of mon.{name} is not confirmed (keep both running, and see \
             `nacre mon dump`)"
        )
    })
}

pub fn remove_pair(context: &Context, names: [String; 2]) -> anyhow::Result<()> {
    let before = context.ask(&QuorumStatus {})?;
    let mut names = safe_order(&before, names)?;
    if let Err(error) = remove(context, &names[0]) {
        // The leader may have noticed only now that one of them has failed.
        let has_new_failure = |now: &Quorum| {
            now.monmap.epoch == before.monmap.epoch && now.outside_quorum != before.outside_quorum
        };
        let now = context.ask(&QuorumStatus {}).ok().filter(has_new_failure).ok_or(error)?;
        names = safe_order(&now, names)?;
        remove(context, &names[0])?;
    }
    remove(context, &names[1])?;
    output::print(context.format, &serde_json::json!({"removed": names}), |_| {
        format!("mon.{} are removed: stop them", names.join(" and mon."))
    });
    Ok(())
}
