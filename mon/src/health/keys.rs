//! Rotations that are not finished, and disks or monitors that leave an encrypted cluster readable.

use super::{Found, codes, plural};
use crate::commands::{Context, disk_keys};
use crate::service::Service;
use crate::service::keys::CREDENTIALS;
use nacre_admin::text::printable;
use nacre_extension::{Embedded as _, Seal};

const REASON_BYTES_MAX: usize = 400;

pub(super) fn seals(state: &Service, context: &Context<'_>, found: &mut Found) {
    let (mut sealed, mut plain, mut failing) = (0, Vec::new(), Vec::new());
    for (name, info) in &state.monmap.mons {
        let host = context.quorum.census.mons.get(&info.raft_id).and_then(|mon| mon.host.as_ref());
        let Some(host) = host.filter(|_| !context.quorum.silent.contains(name)) else { continue };
        let Some(Seal { failure }) = Seal::read(host) else {
            plain.push(format!("mon.{name} is not sealed"));
            continue;
        };
        sealed += 1;
        if !failure.is_empty() {
            failing.push(format!("mon.{name}: {}", printable(&failure, REASON_BYTES_MAX)));
        }
    }
    if sealed > 0 && !plain.is_empty() {
        let count = plural(plain.len(), "monitor is", "monitors are");
        found.add(&codes::MON_UNSEALED, format!("{count} not sealed, but others are"), plain);
    }
    if !failing.is_empty() {
        let count = plural(failing.len(), "monitor", "monitors");
        found.add(&codes::MON_SEAL_FAILING, format!("{count} could not restart"), failing);
    }
}

pub(super) fn check(state: &Service, found: &mut Found) {
    let disks = disk_keys::list(state);
    let is_plain =
        |osd: u32| !disks.is_empty() && disks.binary_search_by_key(&osd, |it| it.osd).is_err();
    let plain = state.osdmap.osds().filter(|(id, info)| info.booted && is_plain(id.0));
    let plain =
        Vec::from_iter(plain.map(|(id, info)| format!("{id} on {} is not encrypted", info.host)));
    if !plain.is_empty() {
        let count = plural(plain.len(), "OSD is", "OSDs are");
        found.add(&codes::OSD_UNENCRYPTED, format!("{count} not encrypted, but others are"), plain);
    }
    let of_disks = disks.iter().filter(|disk| disk.is_rotating);
    let commands = (state.is_ca_rotating().then(|| "ca rotate".to_owned()).into_iter())
        .chain(state.keys_in(CREDENTIALS).map(|(entity, _)| format!("auth rotate {entity}")))
        .chain(of_disks.map(|disk| format!("osd rotate-key osd.{}", disk.osd)));
    let open =
        Vec::from_iter(commands.map(|words| format!("`nacre {words} --finish` has not run")));
    if !open.is_empty() {
        let count = plural(open.len(), "old key is", "old keys are");
        found.add(&codes::KEY_ROTATION_UNFINISHED, format!("{count} still valid"), open);
    }
}
