//! What S3 gateways need from the monitors: a pool's client level, its root key, and certificates.

use super::{Context, Done, Failure, upgrade};
use crate::census::RECONNECT_TIME;
use crate::draft::Draft;
use crate::recovery::derive;
use crate::service::Service;
use crate::service::keys::S3_SECRETS;
use nacre_admin::keys::RootKeys;
use nacre_admin::s3::{Certified, Certify, GetRootKey, RequireLevel, RootKey};
use nacre_maps::Access;
use nacre_types::{EntityName, Feature};
use nacre_wire::ErrorCode;

const NAMES_MAX: usize = 100;

/// Whether an entity has the rights of a gateway of that pool. Daemons do not, so that the key on a
/// stolen disk does not decrypt the disk.
pub(super) fn is_gateway(state: &Service, entity: &EntityName, pool: &str) -> bool {
    let caps = state.auth.caps(entity, "osd");
    matches!(entity, EntityName::Client(_))
        && caps.is_some_and(|caps| caps.allow(Access::ALL, pool, ""))
}

fn no_pool(name: &str) -> Failure {
    Failure::new(ErrorCode::NotFound, format!("there is no pool '{name}'"))
}

/// Derived from the CAs' keys, so every monitor and every recovery copy has them from the first day.
pub(super) fn root_keys(state: &Service, pool: &str) -> Result<RootKeys, Failure> {
    let (id, _) = super::pool::find_in(&state.osdmap, pool)?;
    let purpose = format!("nacre-s3-root-1.{}", id.0);
    let secrets = [&*state.ca_key_pem].into_iter().chain(state.key(S3_SECRETS).split_whitespace());
    Ok(RootKeys(secrets.map(|secret| derive(secret.as_bytes(), &[purpose.as_bytes()])).collect()))
}

pub(super) fn root_key(state: &Service, asked: &GetRootKey) -> Result<RootKey, Failure> {
    Ok(RootKey { key: root_keys(state, &asked.pool)?.0[0] })
}

pub(super) fn require_level(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &RequireLevel,
) -> Result<Done, Failure> {
    let (id, pool) = draft.pool_by_name(&order.pool).ok_or_else(|| no_pool(&order.pool))?;
    let level = Feature::S3Controls.level();
    if pool.client_level() >= level {
        return Ok(Done::new(String::new()));
    }
    if draft.flags().level() < level {
        let text = "this feature needs a finished upgrade: an administrator must run `nacre upgrade finish`";
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    // The clients of a monitor that is down move to the others. A new cluster has none to wait for.
    let census = &context.quorum.census;
    let created_ms = draft.state.auth.entities.values().map(|entry| entry.created_ms).min();
    let is_new = u128::from(draft.at_ms.saturating_sub(created_ms.unwrap_or(0)))
        < 2 * RECONNECT_TIME.as_millis();
    if !is_new && !census.mons.values().any(|mon| mon.is_settled) {
        let text =
            "the monitors have just started and do not know all clients yet: try again in 30 s";
        return Err(Failure::new(ErrorCode::TryAgain, text));
    }
    upgrade::refuse_older_clients(draft, census, level.get(), Some(&order.pool))?;
    if let Some(pool) = draft.pool_mut(id) {
        pool.set_client_level(level);
    }
    Ok(Done::new(format!("Clients of pool '{}' must know level {level}.", order.pool)))
}

pub(super) fn certify(
    draft: &Draft<'_>,
    context: &Context<'_>,
    order: &Certify,
) -> Result<Done<Certified>, Failure> {
    let (_, pool) = draft.pool_by_name(&order.pool).ok_or_else(|| no_pool(&order.pool))?;
    // Otherwise a tenant with a pool of its own could pose as the gateway.
    if !pool.applications.iter().any(|name| name == "rgw") {
        let pool = &order.pool;
        let text = format!(
            "pool '{pool}' is not labelled for S3: run `nacre pool application {pool} rgw`"
        );
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    let cert = context.cert_pem.filter(|_| (1..=NAMES_MAX).contains(&order.names.len()));
    let cert = cert
        .ok_or_else(|| Failure::invalid(format!("a certificate needs 1 to {NAMES_MAX} names")))?;
    Ok(Done::new(String::new()).with(Certified { cert: cert.into() }))
}
