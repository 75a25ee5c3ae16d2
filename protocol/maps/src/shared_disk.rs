//! OSDs that share a disk, called siblings.
//!
//! The UUID of such an OSD is `shared-DISK-UNIQUE`. So the osdmap needs no new field, the relation
//! never changes, and it survives whatever the OSD's identity survives.

use crate::OsdMap;
use nacre_types::OsdId;

const PREFIX: &str = "shared-";

/// The UUID for an OSD on the shared disk with the ID `disk`, which has no hyphen.
pub fn shared_uuid(disk: &str, unique: &str) -> String {
    format!("{PREFIX}{disk}-{unique}")
}

/// The ID of the shared disk that an OSD's UUID names.
pub fn shared_disk(uuid: &str) -> Option<&str> {
    Some(uuid.strip_prefix(PREFIX)?.split_once('-')?.0)
}

impl OsdMap {
    /// Whether the two are the same OSD, or siblings.
    pub fn is_same_disk(&self, a: OsdId, b: OsdId) -> bool {
        let disk = |id| shared_disk(&self.osd(id)?.uuid);
        a == b || disk(a).is_some_and(|own| disk(b) == Some(own))
    }
}
