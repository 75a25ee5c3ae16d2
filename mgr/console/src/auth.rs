//! Issuing credentials.

use crate::Context;
use anyhow::Context as _;
use nacre_admin::auth::GetOrCreate;
use nacre_net::tls::{Credentials, Identity};
use nacre_types::EntityName;
use std::collections::BTreeMap;

/// Makes a key here and has the monitors sign its certificate: the key never leaves this machine.
pub fn issue(
    context: &Context,
    entity: &EntityName,
    caps: BTreeMap<String, String>,
) -> anyhow::Result<Credentials> {
    let identity = Identity::generate()?;
    let csr = identity.signing_request(entity)?;
    let issued = context.ask(&GetOrCreate {
        entity: entity.clone().into(),
        // Without them an entity that is there keeps what it has.
        caps: (!caps.is_empty()).then_some(caps),
        csr: Some(csr),
    })?;
    let cert_pem = issued.cert.context("the monitors' reply contains no certificate")?;
    // Loaded now, it has the monitors of the present monmap.
    let mut own = context.credentials()?;
    own.trust(&issued.ca);
    Ok(Credentials { entity: entity.clone(), cert_pem, key_pem: identity.key_pem(), ..own })
}

/// The capabilities of an administrator.
pub fn all_caps() -> BTreeMap<String, String> {
    ["mon", "osd", "mds"].map(|service| (service.to_string(), "allow *".to_string())).into()
}
