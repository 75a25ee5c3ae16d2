//! QoS limits. The monitors store them, and the OSDs enforce them.

use super::{Context, Done, Failure, audit, upgrade};
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::qos::{Limit, SECTION, Set};
use nacre_admin::text::printable;
use nacre_maps::Access;
use nacre_types::{EntityName, Feature, PoolId};
use nacre_wire::ErrorCode;

/// Every OSD gets all limits in one message. Other clients leave the last tenth to administrators.
const LIMITS_MAX: usize = 5_000;
const NAME_BYTES_MAX: usize = 256;
const GROUP_BYTES_MAX: usize = 64;

fn may(state: &Service, entity: &EntityName, access: Access, pool: u32, namespace: &str) -> bool {
    let pool = state.osdmap.pool(PoolId(pool));
    pool.is_some_and(|pool| state.auth.allow_object(entity, access, &pool.name, namespace))
}

pub(super) fn ls(state: &Service, entity: &EntityName) -> Vec<Limit> {
    let mut all = Limit::all(&state.config);
    if !audit::sees_all_tenants(state, entity) {
        all.retain(|limit| may(state, entity, Access::READ, limit.pool_id, &limit.namespace));
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// A client such as the CSI driver may limit the volumes that it could also delete.
pub(super) fn permits(state: &Service, entity: &EntityName, order: &Set) -> bool {
    matches!(entity, EntityName::Client(_))
        && !(order.namespace.is_empty() && order.group.is_empty())
        && may(state, entity, Access::ALL, order.pool_id, &order.namespace)
}

pub(super) fn set(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Set,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::Qos, "a limit")?;
    order.check().map_err(Failure::invalid)?;
    if draft.pool(PoolId(order.pool_id)).is_none() {
        return Err(Failure::not_found(format!("there is no pool {}", order.pool_id)));
    }
    let is_plain = |text: &str, max| text.len() <= max && !text.contains(char::is_control);
    if !is_plain(&order.namespace, NAME_BYTES_MAX)
        || !is_plain(&order.group, GROUP_BYTES_MAX)
        || order.group.contains('/')
    {
        return Err(Failure::invalid(
            "a namespace or object group of this name cannot have a limit",
        ));
    }
    let mut limit = Limit::default();
    (limit.pool_id, limit.namespace, limit.group) =
        (order.pool_id, order.namespace.clone(), order.group.clone());
    (limit.name, limit.set_by) =
        (printable(&order.name, NAME_BYTES_MAX), context.entity.to_string());
    let (key, is_admin) = (limit.key(), audit::is_admin(draft.state, context.entity));
    let old = draft.config(SECTION, &key).and_then(|json| serde_json::from_str::<Limit>(json).ok());
    if let Some(old) = old.as_ref().filter(|old| !is_admin && old.set_by != limit.set_by) {
        let text =
            format!("{} has set the limit of {}: ask an administrator", old.set_by, old.name);
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    let (is_new, old) = (old.is_none(), old.unwrap_or_default());
    limit.iops = order.iops.unwrap_or(old.iops);
    limit.bytes_per_second = order.bytes_per_second.unwrap_or(old.bytes_per_second);
    limit.burst_seconds = order.burst_seconds.unwrap_or(old.burst_seconds);
    if limit.iops == 0 && limit.bytes_per_second == 0 {
        Set::default()
            .to([Some(0), Some(0), order.burst_seconds])
            .check()
            .map_err(Failure::invalid)?;
        if !is_new {
            draft.set_config(SECTION, &key, None);
        }
        return Ok(Done::new(format!("{} has no limit", limit.name)));
    }
    let most = if is_admin { LIMITS_MAX } else { LIMITS_MAX / 10 * 9 };
    if is_new && draft.state.config.sections.get(SECTION).is_some_and(|all| all.len() >= most) {
        return Err(Failure::invalid(format!("there are {most} limits: remove some")));
    }
    if limit != old {
        draft.set_config(SECTION, &key, serde_json::to_string(&limit).ok());
    }
    Ok(Done::new(format!("set the limit of {}", limit.name)))
}

/// Removes the limits of pools that are gone.
pub(crate) fn forget_removed(draft: &mut Draft<'_>) {
    for key in draft.state.config.sections.get(SECTION).into_iter().flat_map(|all| all.keys()) {
        let pool = key.split('/').next().and_then(|pool| pool.parse().ok());
        if pool.is_some_and(|pool| draft.pool(PoolId(pool)).is_none()) {
            draft.set_config(SECTION, key, None);
        }
    }
}
