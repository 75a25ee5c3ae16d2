//! Dashboard logins at a monitor. The client has proved its identity over QUIC, and the monitor
//! issues a credential of the same entity for the session. That credential never leaves the host.

use super::handle::{LocalCommand, MonHandle, refusal};
use super::viewers::{Incarnation, Viewers};
use anyhow::Context as _;
use nacre_runtime::tls::{ClusterCa, Credentials, Identity, MonAddress};
use nacre_types::EntityName;
use nacre_web::{Dashboard, Principal};
use nacre_wire::ErrorCode;
use nacre_wire::messages::CommandReply;

/// Replies with a single-use login code.
pub async fn login(
    mon: &MonHandle,
    viewers: Viewers,
    dashboard: &Dashboard,
    local: &LocalCommand,
) -> CommandReply {
    let (entity, incarnation) = (local.from.entity.clone(), local.incarnation);
    let (name, ca) = (entity.clone(), viewers.newest_ca());
    let is_allowed = move || viewers.contains(&name, incarnation) && viewers.newest_ca() == ca;
    if !is_allowed() {
        let text =
            format!("{entity} may not use the dashboard: that needs a client with mon 'allow r'");
        return refusal(ErrorCode::NotPermitted, text);
    }
    match issue(mon, entity, incarnation).await {
        Ok(credentials) => {
            let code = dashboard.login_code(Principal::new(credentials, is_allowed));
            CommandReply { message: code, ..CommandReply::default() }
        }
        Err(error) => refusal(ErrorCode::Internal, error.to_string()),
    }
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
