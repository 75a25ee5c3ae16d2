//! Who there is and what each may do.

use super::subvolume::writers;
use super::{Context, Done, Failure};
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::auth::{Caps as SetCaps, Entities, Entity, Get, GetOrCreate, Issued, Mon, Rm};
use nacre_admin::fs_snapshots::CAP_SERVICE;
use nacre_maps::{Access, AuthEntry, Caps, MonMap};
use nacre_types::{EntityName, Feature};
use nacre_wire::ErrorCode;
use std::collections::BTreeMap;

const SERVICES: [&str; 4] = ["mon", "osd", "mds", CAP_SERVICE];
pub(crate) const ENTITIES_MAX: usize = 20_000;
/// Half of the largest message. Daemons get the authmap in one, and OSDs a copy of all maps.
pub(crate) const AUTHMAP_BYTES_MAX: usize = 8 << 20;
const CAP_BYTES_MAX: usize = 4_096;

pub(super) fn show(entity: &EntityName, entry: &AuthEntry) -> Entity {
    let caps = entry.caps.iter().map(|(service, caps)| (service.clone(), caps.to_string()));
    Entity { entity: entity.clone().into(), caps: caps.collect(), created_ms: entry.created_ms }
}

/// Where the monitors are, for whoever is to connect.
pub(crate) fn mons(monmap: &MonMap) -> Vec<Mon> {
    let mon = |(name, info): (&String, &nacre_maps::MonInfo)| Mon {
        name: name.clone(),
        address: info.address.clone(),
    };
    monmap.mons.iter().map(mon).collect()
}

pub(super) fn no_entity(entity: &EntityName) -> Failure {
    Failure::not_found(format!("there is no entity {entity}: `nacre auth ls` lists them"))
}

fn read_caps(
    draft: &Draft<'_>,
    given: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, Caps>, Failure> {
    let mut caps: BTreeMap<String, Caps> = BTreeMap::new();
    for (service, text) in given {
        if !SERVICES.contains(&service.as_str()) {
            let shown: String = service.chars().take(40).collect();
            return Err(Failure::invalid(format!(
                "'{shown}' is not a service with caps: use {}",
                SERVICES.join(", ")
            )));
        }
        if text.len() > CAP_BYTES_MAX {
            return Err(Failure::invalid(format!(
                "the caps for {service} are longer than {CAP_BYTES_MAX} bytes"
            )));
        }
        let cap =
            text.parse().map_err(|e: nacre_maps::CapsError| Failure::invalid(e.to_string()))?;
        caps.insert(service.clone(), cap);
    }
    if !draft.has(Feature::FsSnapshots) && caps.values().any(Caps::has_snapshots) {
        let text = "snap= in a cap needs a finished upgrade: run `nacre upgrade finish`";
        return Err(Failure::new(ErrorCode::NotSupported, text));
    }
    if let Some(cap) = caps.get(CAP_SERVICE) {
        super::upgrade::require_finished(draft, Feature::SnapshotControl, "a snapshots cap")?;
        if !["allow r", "allow rw"].contains(&cap.to_string().as_str()) {
            return Err(Failure::invalid(
                "a snapshots cap is 'allow r' or 'allow rw': the osd cap selects the files",
            ));
        }
    }
    // In Ceph this makes a mount read-only. Here it would leave it writable.
    if caps.get("mds").is_some_and(|mds| !mds.allow_somewhere(Access::WRITE))
        && caps.get("osd").is_some_and(|osd| osd.allow_somewhere(Access::WRITE))
    {
        return Err(Failure::invalid(
            "mds caps do not restrict a client, so this one could still write. For a read-only \
             mount, give 'osd=allow r pool=NAME.data'; otherwise leave the mds cap out",
        ));
    }
    Ok(caps)
}

pub(super) fn ls(state: &Service) -> Entities {
    Entities {
        auth_dump: state.auth.entities.iter().map(|(entity, entry)| show(entity, entry)).collect(),
    }
}

pub(super) fn get(state: &Service, asked: &Get) -> Result<Entity, Failure> {
    let entity = &asked.entity.0;
    state
        .auth
        .entities
        .get(entity)
        .map(|entry| show(entity, entry))
        .ok_or_else(|| no_entity(entity))
}

pub(super) fn get_or_create(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &GetOrCreate,
) -> Result<Done<Issued>, Failure> {
    let entity = &order.entity.0;
    let caps = order.caps.as_ref().map(|caps| read_caps(draft, caps)).transpose()?;
    let entry = match draft.auth(entity) {
        Some(entry) if caps.as_ref().is_some_and(|caps| entry.caps != *caps) => {
            let text =
                format!("{entity} exists with other caps: change them with `nacre auth caps`");
            return Err(Failure::new(ErrorCode::AlreadyExists, text));
        }
        Some(entry) => entry.clone(),
        None => {
            check_count(draft.state)?;
            if let EntityName::Osd(id) = entity
                && draft.osd(*id).is_none()
            {
                return Err(Failure::not_found(format!(
                    "there is no {id}: `nacre osd format` creates it and its entity"
                )));
            }
            let entry = AuthEntry { caps: caps.unwrap_or_default(), created_ms: draft.at_ms };
            check_room(draft.state)?;
            draft.set_auth(entity.clone(), Some(entry.clone()));
            writers::reset(draft, entity)?;
            draft.auth(entity).cloned().unwrap_or(entry)
        }
    };
    Ok(issued(draft, context, show(entity, &entry)))
}

/// Creates an entity or extends its caps, within the limits.
pub(super) fn store(
    draft: &mut Draft<'_>,
    entity: &EntityName,
    entry: AuthEntry,
) -> Result<(), Failure> {
    match draft.auth(entity) {
        Some(known) if *known == entry => return Ok(()),
        Some(_) => {}
        None => check_count(draft.state)?,
    }
    if entry.caps.values().any(|caps| caps.to_string().len() > CAP_BYTES_MAX) {
        return Err(Failure::invalid(format!(
            "the caps of {entity} would be longer than {CAP_BYTES_MAX} bytes: use another client"
        )));
    }
    check_room(draft.state)?;
    draft.set_auth(entity.clone(), Some(entry));
    Ok(())
}

fn check_count(state: &Service) -> Result<(), Failure> {
    if state.auth.entities.len() < ENTITIES_MAX {
        return Ok(());
    }
    Err(Failure::invalid(format!("there are {ENTITIES_MAX} entities already: remove some")))
}

fn check_room(state: &Service) -> Result<(), Failure> {
    if state.auth.encode().len() < AUTHMAP_BYTES_MAX {
        return Ok(());
    }
    Err(Failure::invalid(format!(
        "all entities and their caps take {} MiB, which is the limit: remove some, or shorten their caps",
        AUTHMAP_BYTES_MAX >> 20
    )))
}

pub(super) fn renew(draft: &mut Draft<'_>, context: &Context<'_>) -> Result<Done<Issued>, Failure> {
    let entry = draft.auth(context.entity).ok_or_else(|| no_entity(context.entity))?;
    let entity = show(context.entity, entry);
    Ok(issued(draft, context, entity))
}

pub(super) fn issued(draft: &mut Draft<'_>, context: &Context<'_>, entity: Entity) -> Done<Issued> {
    // The entity of a scrape token has no caps, and gets the token in place of a certificate.
    if context.cert_pem.is_some() || entity.caps.is_empty() {
        super::rotation::note_renewal(draft, &entity.entity.0);
    }
    Done::new("").with(Issued {
        entity,
        fsid: draft.state.fsid().into(),
        ca: draft.state.authority().0.into(),
        cert: context.cert_pem.map(String::from),
        mons: mons(draft.monmap()),
    })
}

pub(super) fn caps(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &SetCaps,
) -> Result<Done, Failure> {
    let entity = &order.entity.0;
    let caps = read_caps(draft, &order.caps)?;
    let entry = draft.auth(entity).ok_or_else(|| no_entity(entity))?;
    if entity == context.entity
        && !caps.get("mon").is_some_and(|caps| caps.allow_anywhere(nacre_maps::Access::ALL))
    {
        return Err(Failure::invalid(format!(
            "{entity} would lock itself out: let another administrator do that"
        )));
    }
    if entry.caps != caps {
        let bytes = |all: &BTreeMap<String, Caps>| -> usize {
            all.values().map(|caps| caps.to_string().len()).sum()
        };
        if bytes(&caps) > bytes(&entry.caps) {
            check_room(draft.state)?;
        }
        let entry = AuthEntry { caps, created_ms: entry.created_ms };
        draft.set_auth(entity.clone(), Some(entry));
    }
    writers::reset(draft, entity)?;
    Ok(Done::new(format!("updated the caps of {entity}")))
}

pub(super) fn rm(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Rm,
) -> Result<Done, Failure> {
    let entity = &order.entity.0;
    if entity == context.entity {
        return Err(Failure::invalid(format!(
            "{entity} would lock itself out: let another administrator do that"
        )));
    }
    if let EntityName::Mon(name) = entity
        && draft.monmap().mons.contains_key(name)
    {
        return Err(Failure::new(
            ErrorCode::Busy,
            format!("{entity} is a monitor of this cluster: `nacre mon rm {name}`"),
        ));
    }
    if draft.auth(entity).is_none() {
        let text = format!("{entity} does not exist, so nothing was revoked: see `nacre auth ls`");
        return Ok(Done::new(text));
    }
    draft.set_auth(entity.clone(), None);
    writers::reset(draft, entity)?;
    if matches!(entity, EntityName::Osd(id) if draft.osd(*id).is_some()) {
        return Ok(Done::new(format!(
            "the certificates of {entity} are revoked, and it stops. It stays in the cluster and \
             may have the last copy of data, so keep its disk. To start it again, run `nacre auth \
             get {entity} -o OSD_DIRECTORY/keyring.nacre`. To remove it, run `nacre osd rm {entity}`"
        )));
    }
    Ok(Done::new(format!("{entity} is removed, and its certificates are revoked")))
}
