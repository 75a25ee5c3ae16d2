//! What an entity's osd caps let it do with objects.
//!
//! Looked at when a request comes, before anything of it is kept, and again when its turn has come:
//! it may have waited for long, and rights are taken away at once.

use nacre_maps::{Access, AuthMap, Caps, OsdMap, Pool};
use nacre_types::{ClientId, EntityName, Epoch, ObjectId, PoolId, mutant};
use nacre_wire::ErrorCode;
use nacre_wire::op::{Effect, ObjectOpKind, OsdOp, Source};

/// What a request needs to be allowed.
fn access(op: &OsdOp) -> Access {
    let mut needed = Access { read: op.list.is_some(), ..Access::default() };
    for kind in op.ops.iter().filter_map(|op| op.kind.as_ref()) {
        match kind.effect() {
            Effect::Reads => needed.read = true,
            Effect::Writes | Effect::Frees => needed.write = true,
            Effect::Locks => (needed.write, needed.execute) = (true, true),
            Effect::Watches => (needed.read, needed.execute) = (true, true),
        }
    }
    needed
}

/// An entity's osd caps, unless it may do nothing with objects.
pub(crate) fn caps<'a>(auth: &'a AuthMap, entity: &EntityName) -> Option<&'a Caps> {
    auth.caps(entity, "osd").filter(|caps| !caps.is_empty())
}

/// Whether an entity with these caps may carry out a request on an object of that pool and namespace.
pub(crate) fn check(
    caps: Option<&Caps>,
    map: &OsdMap,
    entity: &EntityName,
    op: &OsdOp,
    pool: PoolId,
    namespace: &str,
) -> Result<(), (ErrorCode, String)> {
    let Some(info) = map.pool(pool) else {
        return Err((ErrorCode::NotFound, format!("there is no pool {pool}")));
    };
    // A listing without a namespace sees all of them. No namespace has a NUL in its name: only a
    // grant for all matches it.
    let namespace = match &op.list {
        Some(list) => list.namespace.as_deref().unwrap_or("\0"),
        None => namespace,
    };
    // What is inherited is read where it lies.
    let mut sources = op.ops.iter().flat_map(|op| match &op.kind {
        Some(ObjectOpKind::Inherit(inherit)) => &inherit.sources[..],
        _ => &[],
    });
    let reads = Access { read: true, ..Access::default() };
    let allowed = caps.is_some_and(|caps| {
        // A rollback would lead from the granted snapshot to another.
        let at_snapshot = |source: &Source| {
            source.rollbacks.is_empty()
                && caps.names_snapshot(&info.name, &source.namespace, source.snap)
        };
        caps.allow(access(op), &info.name, namespace)
            && sources.all(|it| caps.allow(reads, &info.name, &it.namespace) || at_snapshot(it))
    });
    if allowed || mutant!(RightsUnchecked) {
        return Ok(());
    }
    let Access { read, write, execute } = access(op);
    let letters = [(read, 'r'), (write, 'w'), (execute, 'x')].into_iter();
    let needed: String =
        letters.filter_map(|(is_needed, letter)| is_needed.then_some(letter)).collect();
    let text = format!(
        "{entity} may not do that in pool {}: its osd caps do not allow it (the request needs '{needed}')",
        info.name
    );
    Err((ErrorCode::NotPermitted, text))
}

/// Whether that run of a client was shut out of the object.
pub(crate) fn check_fence(
    map: &OsdMap,
    entity: &EntityName,
    client: ClientId,
    object: &ObjectId,
) -> Result<(), (ErrorCode, String)> {
    if !map.is_fenced(entity, client, object) || mutant!(BlocklistIgnored) {
        return Ok(());
    }
    let what = match object.series() {
        Some(series) if !map.is_blocklisted(entity, client) => format!(" for {series}"),
        _ => String::new(),
    };
    Err((ErrorCode::Fenced, format!("{entity}:{client} is blocklisted{what}")))
}

/// Whether a write to an image was sent with an osdmap that has the pool's lease barrier.
pub(crate) fn check_barrier(
    map: &OsdMap,
    sent_in: Epoch,
    object: &ObjectId,
) -> Result<(), (ErrorCode, String)> {
    let is_before = |pool: &Pool| sent_in < pool.lease_barrier();
    if sent_in >= map.epoch()
        || object.series().is_none()
        || !map.pool(object.pool).is_some_and(is_before)
        || mutant!(BarrierIgnored)
    {
        return Ok(());
    }
    Err((ErrorCode::TryAgain, format!("the pool's lease barrier is newer than epoch {sent_in}")))
}

/// Whether an entity may watch an object.
pub(crate) fn may_watch(
    auth: &AuthMap,
    map: &OsdMap,
    entity: &EntityName,
    pool: PoolId,
    namespace: &str,
) -> bool {
    let needed = Access { read: true, execute: true, ..Access::default() };
    map.pool(pool).is_some_and(|pool| auth.allow_object(entity, needed, &pool.name, namespace))
}
