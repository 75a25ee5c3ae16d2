//! One measured operation, as its OSD tells of it.

use nacre_admin::osd_daemon::stages::{MemberTimes, Sample};
use nacre_types::OsdId;
use std::collections::BTreeMap;

pub(super) struct Record {
    /// The primary.
    pub osd: OsdId,
    pub write: bool,
    /// How many operations it stands for.
    pub weight: u64,
    /// As its client saw it, once it has said so.
    pub total_ns: Option<u64>,
    pub stages: BTreeMap<String, u64>,
    pub members: Vec<Member>,
}

/// What one member took for a write.
pub(super) struct Member {
    pub osd: OsdId,
    /// As the primary saw it.
    pub total_ns: u64,
    /// By the member's own account, if it gave one.
    pub own_ns: Option<u64>,
}

impl Record {
    /// One record of `osd`'s answer to `stages`.
    pub fn new(osd: OsdId, sample: Sample) -> Record {
        Record {
            osd,
            write: sample.write,
            weight: sample.weight.max(1),
            total_ns: sample.total_ns,
            stages: sample.stages,
            members: sample.members.iter().map(Member::new).collect(),
        }
    }

    /// Nanoseconds spent in the stage of that name; zero if the record does not name it.
    pub fn stage(&self, name: &str) -> u64 {
        self.stages.get(name).copied().unwrap_or_default()
    }
}

impl Member {
    fn new(times: &MemberTimes) -> Member {
        let own_ns = times.queue_ns.saturating_add(times.write_ns).saturating_add(times.flush_ns);
        Member {
            osd: OsdId(times.osd),
            total_ns: times.total_ns,
            own_ns: (own_ns > 0).then_some(own_ns),
        }
    }
}
