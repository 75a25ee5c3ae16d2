//! Dashboard logins at a monitor. The client has proved its identity over QUIC, and the monitor
//! issues a credential of the same entity for the session. That credential never leaves the host.

use super::handle::{LocalCommand, MonHandle, refusal};
use super::viewers::{Incarnation, Viewers};
use anyhow::Context as _;
use nacre_runtime::tls::{ClusterCa, Credentials, Identity, MonAddress};
use nacre_types::EntityName;
use nacre_web::{Dashboard, Principal};
use nacre_wire::messages::CommandReply;
use nacre_wire::{ErrorCode, OpError};

/// Replies with a single-use login code.
pub async fn login(
    mon: &MonHandle,
    viewers: Viewers,
    dashboard: &Dashboard,
    local: &LocalCommand,
) -> CommandReply {
    match admit(mon, viewers, local.from.entity.clone(), local.incarnation).await {
        Ok(principal) => {
            CommandReply { message: dashboard.login_code(principal), ..CommandReply::default() }
        }
        Err(error) => refusal(error.code, error.message),
    }
}

/// For a user whom the OpenID provider has vouched for.
pub async fn admit_role(
    mon: MonHandle,
    viewers: Viewers,
    entity: EntityName,
) -> anyhow::Result<Principal> {
    let name = entity.clone();
    let incarnation = mon.with(move |mon, _| Incarnation::of(mon.authmap(), &name)).await;
    let incarnation = incarnation
        .with_context(|| format!("there is no {entity}: create it with `nacre auth get`"))?;
    Ok(admit(&mon, viewers, entity, incarnation).await?)
}

async fn admit(
    mon: &MonHandle,
    viewers: Viewers,
    entity: EntityName,
    incarnation: Incarnation,
) -> Result<Principal, OpError> {
    let (name, ca) = (entity.clone(), viewers.newest_ca());
    let is_allowed = move || viewers.contains(&name, incarnation) && viewers.newest_ca() == ca;
    if !is_allowed() {
        let text =
            format!("{entity} may not use the dashboard: that needs a client with mon 'allow r'");
        return Err(OpError::new(ErrorCode::NotPermitted, text));
    }
    let issued = issue(mon, entity, incarnation).await;
    Ok(Principal::new(
        issued.map_err(|error| OpError::new(ErrorCode::Internal, error.to_string()))?,
        is_allowed,
    ))
}

pub async fn issue(
    mon: &MonHandle,
    entity: EntityName,
    incarnation: Incarnation,
) -> anyhow::Result<Credentials> {
    let state = mon.with(|mon, _| {
        let (certificate, key) = mon.authority()?;
        Some((certificate.to_owned(), key.to_owned(), mon.monitors()))
    });
    let (ca_pem, key, monitors) = state.await.context("this monitor has not joined yet")?;
    let (ca, identity) = (ClusterCa::from_pem(&ca_pem, &key)?, Identity::generate()?);
    let request = identity.signing_request(&entity)?;
    let cert_pem =
        ca.sign_numbered(&request, &entity, ca.entity_validity(), incarnation.first_issue)?;
    Ok(Credentials {
        fsid: ca.fsid().into(),
        entity,
        monitors: monitors
            .into_iter()
            .map(|(name, address)| MonAddress { name, address })
            .collect(),
        ca_pem,
        cert_pem,
        key_pem: identity.key_pem(),
    })
}
