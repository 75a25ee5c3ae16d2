//! Replacing the CA, and the credentials of one entity.

use super::{Done, Failure, auth, disk_keys, host, upgrade};
use crate::draft::Draft;
use crate::recovery::derive_hex;
use crate::service::Service;
use crate::service::keys::{CA_CERTS, CA_KEYS, CREDENTIALS, RENEWED, S3_SECRETS, split_pem};
use nacre_admin::keys::{Keys, RotateCa, RotateCredential};
use nacre_types::{EntityName, Feature};
use nacre_wire::ErrorCode;

const PEM_BYTES_MAX: usize = 4096;
const CA_IS_ROTATING: &str = "the CA is being replaced: run `nacre ca rotate --finish` first";

pub(super) fn status(state: &Service, asker: &EntityName) -> Keys {
    let is_ca_rotating = state.is_ca_rotating();
    let lacks_new = |entity: &&EntityName| {
        is_ca_rotating
            && !matches!(entity, EntityName::Mon(_))
            && !host::is_joining(state, entity)
            && state.key(&format!("{RENEWED}{entity}")).is_empty()
    };
    let numbered = |(entity, number): (&str, &str)| Some((entity.into(), number.parse().ok()?));
    let is_admin: bool =
        state.auth.caps(asker, "mon").is_some_and(|it| it.allow_anywhere(nacre_maps::Access::ALL));
    let is_told =
        |name: &str| is_admin || !name.starts_with("client.") || name.starts_with("client.unlock-");
    let first_issues =
        state.auth.first_issues.iter().map(|(entity, first)| (entity.to_string(), *first));
    Keys {
        ca: state.authority().0.into(),
        is_ca_rotating,
        unrenewed: state.auth.entities.keys().filter(lacks_new).map(ToString::to_string).collect(),
        credentials: state.keys_in(CREDENTIALS).filter_map(numbered).collect(),
        first_issues: first_issues.filter(|(name, _)| is_told(name)).collect(),
        disks: disk_keys::list(state),
    }
}

/// The certificates and the keys of the CAs once this command has run.
pub(crate) fn with_new_ca(state: &Service, order: &RotateCa) -> (String, String) {
    let (certificates, keys) = state.authority();
    (order.cert.clone() + certificates, order.secret.clone() + keys)
}

fn set_cas(draft: &mut Draft<'_>, certificates: &str, keys: &str) {
    draft.set_key(CA_CERTS, certificates);
    draft.set_key(CA_KEYS, keys);
    for (entity, _) in draft.state.keys_in(RENEWED) {
        draft.set_key(&format!("{RENEWED}{entity}"), "");
    }
    draft.republish_monmap();
}

pub(super) fn rotate_ca(draft: &mut Draft<'_>, order: &RotateCa) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::KeyRotation, "replacing the CA")?;
    if draft.state.is_ca_rotating() || draft.key(CA_CERTS) != draft.state.key(CA_CERTS) {
        return Err(Failure::new(ErrorCode::Busy, CA_IS_ROTATING));
    }
    // A renewed certificate has the lowest valid issue number, so it would count as old there.
    if let Some((entity, _)) = draft.state.keys_in(CREDENTIALS).next() {
        let text = format!("run `nacre auth rotate {entity} --finish` first");
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    let is_one = |pem: &str| pem.len() <= PEM_BYTES_MAX && split_pem(pem).1.is_none();
    if !is_one(&order.cert) || !is_one(&order.secret) {
        return Err(Failure::invalid("a CA is one certificate and one key, in PEM"));
    }
    let (certificates, keys) = with_new_ca(draft.state, order);
    set_cas(draft, &certificates, &keys);
    let secrets = format!("{} {}", draft.key(S3_SECRETS), derive_hex(&order.secret, "s3"));
    draft.set_key(S3_SECRETS, secrets.trim_start());
    Ok(Done::new("the new CA signs all certificates from now on"))
}

pub(super) fn finish_ca(draft: &mut Draft<'_>) -> Done {
    if draft.state.is_ca_rotating() {
        let (certificates, keys) = draft.state.authority();
        set_cas(draft, split_pem(certificates).0, split_pem(keys).0);
        host::withdraw_all(draft);
    }
    Done::new("certificates of the old CA are refused")
}

/// Records that an entity has got a certificate.
pub(super) fn note_renewal(draft: &mut Draft<'_>, entity: &EntityName) {
    if draft.state.is_ca_rotating() {
        draft.set_key(&format!("{RENEWED}{entity}"), "1");
    }
}

pub(super) fn rotate_credential(
    draft: &mut Draft<'_>,
    order: &RotateCredential,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::KeyRotation, "replacing a credential")?;
    let (entity, name) = (&order.entity.0, format!("{CREDENTIALS}{}", order.entity));
    let entry = draft.auth(entity).cloned().ok_or_else(|| auth::no_entity(entity))?;
    if !matches!(entity, EntityName::Client(_) | EntityName::Mds(_)) {
        return Err(Failure::invalid(format!("to give {entity} a new key, replace that daemon")));
    }
    if entry.caps.is_empty() {
        return Err(Failure::invalid(format!(
            "{entity} has no capabilities: to replace its token, run `nacre auth rm {entity}`"
        )));
    }
    match (draft.key(&name).parse::<u64>().ok(), order.finish) {
        (None, false) if draft.state.is_ca_rotating() => {
            return Err(Failure::new(ErrorCode::Busy, CA_IS_ROTATING));
        }
        (None, false) => draft.set_key(&name, &(draft.state.issue_number() + 1).to_string()),
        (Some(_), false) => {}
        (None, true) => {
            return Err(Failure::invalid(format!("run `nacre auth rotate {entity}` first")));
        }
        (Some(first), true) => {
            let present = draft.state.auth.first_issues.get(entity).copied();
            let own = std::mem::replace(&mut draft.issue_number, first.max(present.unwrap_or(0)));
            draft.set_auth(entity.clone(), None);
            draft.set_auth(entity.clone(), Some(entry));
            draft.issue_number = own;
            draft.set_key(&name, "");
        }
    }
    Ok(Done::new(""))
}

/// Ends the rotations of entities that were removed.
pub(crate) fn forget_removed(draft: &mut Draft<'_>) {
    for (entity, _) in draft.state.keys_in(CREDENTIALS) {
        if entity.parse().is_ok_and(|entity| draft.auth(&entity).is_none()) {
            draft.set_key(&format!("{CREDENTIALS}{entity}"), "");
        }
    }
}
