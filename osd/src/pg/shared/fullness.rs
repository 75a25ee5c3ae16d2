//! How full stores are, this OSD's and those of the OSDs it shares PGs with.
//!
//! The monitors' `full` flag comes seconds after a disk is full, and not at all while they are
//! away; by then a fast writer has filled a disk to its last block, of which its OSD dies. So OSDs
//! tell each other with every promise and every sign of life, and a primary refuses what one of its
//! members has no space for.
//!
//! What recovery brings is taken only into space that is not kept for writes under way. While there
//! is none (`recovery_toofull`), an object is removed without bringing it first to acting members
//! that miss it, so that what frees space can run. Should a crash undo that removal in the same
//! moment, and the copy here was the only one, the object is unfound until it is marked lost.

use nacre_store::Usage;
use nacre_types::OsdId;
use std::collections::BTreeMap;

/// What other OSDs last said of their stores.
#[derive(Debug, Default)]
pub struct Fullness {
    permille: BTreeMap<OsdId, u32>,
    /// How full the file system of this OSD's index is.
    pub(crate) index_permille: u32,
}

impl Fullness {
    /// How full this OSD is, in thousandths: its device or its index, whichever is fuller.
    pub(crate) fn own(&self, usage: Usage) -> u32 {
        used_permille(usage).max(self.index_permille)
    }

    /// Notes how full an OSD says it is, in thousandths.
    pub fn heard(&mut self, osd: OsdId, used_permille: u32) {
        if used_permille > 0 {
            self.permille.insert(osd, used_permille);
        } else {
            self.permille.remove(&osd);
        }
    }

    /// How full an OSD last said it was, in thousandths; zero if it has not said.
    pub fn of(&self, osd: OsdId) -> u32 {
        self.permille.get(&osd).copied().unwrap_or(0)
    }
}

/// Used space in thousandths, rounded down; zero for a store without bounds.
pub fn used_permille(usage: Usage) -> u32 {
    let used = u128::from(usage.used_bytes) * 1000;
    used.checked_div(u128::from(usage.total_bytes)).map_or(0, |permille| permille.min(1000) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousandths_of_what_there_is() {
        let usage = |used_bytes, total_bytes| Usage { total_bytes, used_bytes, freed_bytes: 0 };
        assert_eq!(used_permille(usage(0, 0)), 0);
        assert_eq!(used_permille(usage(949_999, 1_000_000)), 949);
        assert_eq!(used_permille(usage(u64::MAX, u64::MAX)), 1000);
        assert_eq!(used_permille(usage(2, 1)), 1000);
    }
}
