//! Rotations that are not finished, and disks that leave an encrypted cluster's data readable.

use super::{Found, codes, plural};
use crate::commands::disk_keys;
use crate::service::Service;
use crate::service::keys::CREDENTIALS;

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
