//! The passphrases of encrypted disks: who gets them, and how they are replaced and destroyed.

use super::{Context, Done, Failure, auth, host, upgrade};
use crate::draft::Draft;
use crate::recovery::{RecoveryKey, derive_hex};
use crate::service::Service;
use crate::service::keys::{CONFIRMED, DESTROYED, DISKS, split_pem};
use nacre_admin::auth::Issued;
use nacre_admin::keys::{Disk, DiskKeys, GetDiskKeys, RotateDiskKeys, disk_id, unlocker};
use nacre_maps::{Access, AuthEntry};
use nacre_types::{EntityName, Feature, OsdId};
use nacre_wire::ErrorCode;

/// A header has two passphrases under two recovery keys, and twice that while it is updated.
const WRAPPED_MAX: usize = 32;

/// An OSD with its present disk.
struct Place {
    osd: OsdId,
    disk: String,
}

impl Place {
    fn of(state: &Service, osd: OsdId) -> Option<Place> {
        Some(Place { osd, disk: disk_id(&state.osdmap.osd(osd)?.uuid) })
    }

    fn of_sender(state: &Service, entity: &EntityName) -> Result<Place, Failure> {
        let own = if let EntityName::Osd(osd) = entity { Place::of(state, *osd) } else { None };
        own.ok_or_else(|| Failure::new(ErrorCode::NotPermitted, "only an OSD has a disk"))
    }

    fn record(&self, prefix: &str) -> String {
        format!("{prefix}{}/{}", self.osd.0, self.disk)
    }

    /// Names the keys that the header must have, unless it is known to have them.
    fn unconfirmed(&self, state: &Service) -> Option<String> {
        let tag = derive_hex(state.key(&self.record(DISKS)), state.authority().0);
        (tag != state.key(&self.record(CONFIRMED))).then_some(tag)
    }
}

pub(crate) fn list(state: &Service) -> Vec<Disk> {
    let describe = |place: Place| {
        let passphrases = Some(state.key(&place.record(DISKS))).filter(|all| !all.is_empty())?;
        let is_current = place.unconfirmed(state).is_none();
        Some(Disk { osd: place.osd.0, is_rotating: passphrases.contains(' '), is_current })
    };
    if state.keys_in(DISKS).next().is_none() {
        return Vec::new();
    }
    state.osdmap.osds().filter_map(|(osd, _)| describe(Place::of(state, osd)?)).collect()
}

/// A disk that is down can be taken over, by an administrator or a host that has a join token.
pub(super) fn get(
    state: &Service,
    entity: &EntityName,
    asked: &GetDiskKeys,
) -> Result<DiskKeys, Failure> {
    let osd = OsdId(asked.osd);
    let place =
        Place::of(state, osd).filter(|place| place.disk == asked.disk).ok_or_else(|| {
            Failure::not_found(format!(
                "this {osd} was removed from the cluster, which destroyed its key"
            ))
        })?;
    if *entity != EntityName::Osd(osd) && *entity != unlocker(osd, &place.disk) {
        let is_admin =
            state.auth.caps(entity, "mon").is_some_and(|it| it.allow_anywhere(Access::ALL));
        if !is_admin && host::joining_caps(state, entity).is_none() {
            let text = format!("only the host of {osd} gets its key");
            return Err(Failure::new(ErrorCode::NotPermitted, text));
        }
        if state.osdmap.is_up(osd) {
            let text = format!("{osd} is up, so only its own host gets its key");
            return Err(Failure::new(ErrorCode::Busy, text));
        }
    }
    let (newest, older) = split_pem(state.authority().1);
    let keys = Vec::from_iter([newest].into_iter().chain(older).map(RecoveryKey::of));
    let (disk, passphrases) = (&place.disk, state.key(&place.record(DISKS)).split_whitespace());
    let wrap = |one| keys.iter().map(move |key| key.wrap_disk_key(disk, one));
    let unwrap = |one: &String| keys.iter().find_map(|key| key.unwrap_disk_key(disk, one));
    // Whoever adds an OSD chooses its UUID, and could take that of a disk which it has found.
    let is_own = || {
        state.key(&format!("{DESTROYED}{disk}")).is_empty()
            && state.osdmap.osds().all(|(id, info)| id == osd || disk_id(&info.uuid) != *disk)
    };
    let wrapped: Vec<String> = passphrases.clone().flat_map(wrap).collect();
    let header = if asked.wrapped != wrapped && is_own() { &asked.wrapped[..] } else { &[] };
    Ok(DiskKeys {
        wrapped,
        passphrases: passphrases.map(String::from).collect(),
        unwrapped: header.iter().take(WRAPPED_MAX).filter_map(unwrap).collect(),
        unconfirmed: place.unconfirmed(state),
    })
}

fn check_secret(secret: &str) -> Result<(), Failure> {
    host::check_hex("secret", secret, 64)
}

pub(super) fn create(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    secret: &str,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::Encryption, "an encrypted disk")?;
    check_secret(secret)?;
    let record = Place::of_sender(draft.state, context.entity)?.record(DISKS);
    if draft.key(&record).is_empty() {
        draft.set_key(&record, secret);
    }
    Ok(Done::new(""))
}

pub(super) fn confirm(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    tag: &str,
) -> Result<Done, Failure> {
    host::check_hex("tag", tag, 64)?;
    let place = encrypted(draft, Place::of_sender(draft.state, context.entity)?.osd)?;
    draft.set_key(&place.record(CONFIRMED), tag);
    Ok(Done::new(""))
}

fn encrypted(draft: &Draft<'_>, osd: OsdId) -> Result<Place, Failure> {
    let place = Place::of(draft.state, osd).filter(|it| !draft.key(&it.record(DISKS)).is_empty());
    place.ok_or_else(|| Failure::not_found(format!("there is no encrypted {osd}")))
}

/// The entity whose certificate `disk-key bind` signs.
pub(crate) fn unlocker_of(state: &Service, sender: &EntityName) -> Option<EntityName> {
    Place::of_sender(state, sender).ok().map(|place| unlocker(place.osd, &place.disk))
}

pub(super) fn bind(draft: &mut Draft<'_>, context: &Context<'_>) -> Result<Done<Issued>, Failure> {
    let place = encrypted(draft, Place::of_sender(draft.state, context.entity)?.osd)?;
    let entity = unlocker(place.osd, &place.disk);
    let entry = AuthEntry { created_ms: draft.at_ms, ..AuthEntry::default() };
    draft.set_auth(entity.clone(), None);
    auth::store(draft, &entity, entry.clone())?;
    Ok(auth::issued(draft, context, auth::show(&entity, &entry)))
}

pub(super) fn rotate(draft: &mut Draft<'_>, order: &RotateDiskKeys) -> Result<Done, Failure> {
    for osd in order.osds.iter().copied().map(OsdId) {
        let place = encrypted(draft, osd)?;
        let record = place.record(DISKS);
        let present = draft.key(&record).to_owned();
        let is_current =
            place.unconfirmed(draft.state).is_none() && present == draft.state.key(&record);
        match (&order.secret, present.split_once(' ')) {
            (Some(secret), None) => {
                check_secret(secret)?;
                draft.set_key(&record, &format!("{} {present}", derive_hex(secret, &record)));
            }
            (None, Some((new, _))) if is_current => draft.set_key(&record, new),
            (None, Some(_)) => {
                let text = format!(
                    "{osd} does not have its new key yet, so nothing was changed. Start it, or name \
                     the other OSDs"
                );
                return Err(Failure::new(ErrorCode::Busy, text));
            }
            _ => {}
        }
    }
    Ok(Done::new(""))
}

/// Destroys the keys of disks whose OSD was removed or replaced.
pub(crate) fn forget_removed(draft: &mut Draft<'_>) {
    for (name, _) in draft.state.keys_in(DISKS) {
        let Some((Ok(osd), disk)) = name.split_once('/').map(|(osd, disk)| (osd.parse(), disk))
        else {
            continue;
        };
        let place = Place { osd: OsdId(osd), disk: disk.into() };
        if draft.osd(place.osd).is_none_or(|info| disk_id(&info.uuid) != disk) {
            draft.set_key(&place.record(DISKS), "");
            draft.set_key(&place.record(CONFIRMED), "");
            draft.set_key(&format!("{DESTROYED}{disk}"), "1");
            draft.set_auth(unlocker(place.osd, disk), None);
        }
    }
}
