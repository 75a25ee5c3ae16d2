//! Compares a plan with what the OSDs have sent and what their stores contain.

use crate::cluster::SimCluster;
use nacre_admin::osd_daemon::perf::Perf;
use nacre_admin::plan::Forecast;
use nacre_maps::OsdMap;
use nacre_store::ObjectStore as _;
use nacre_types::{ObjectId, OsdId};

/// All objects of the only pool, with their sizes. Nobody writes to them.
pub(crate) type Objects = Vec<(ObjectId, u64)>;

pub(crate) struct Snapshot<'a> {
    map: OsdMap,
    objects: &'a Objects,
    /// For each object, the OSDs whose store has all of it.
    holders: Vec<Vec<OsdId>>,
    /// By recovery and backfill, since the OSDs started.
    sent_bytes: u64,
}

impl<'a> Snapshot<'a> {
    pub fn take(cluster: &mut SimCluster, objects: &'a Objects) -> Result<Snapshot<'a>, String> {
        let (map, now) = (cluster.newest_map().ok_or("no monitor runs")?, cluster.world.now);
        let (mut holders, mut sent_bytes) = (vec![Vec::new(); objects.len()], 0);
        for node in cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
            let osd = node.osd();
            sent_bytes += osd.perf(now, &Perf { images: false }).recovered_bytes;
            for ((object, size), holders) in objects.iter().zip(&mut holders) {
                if matches!(osd.store().stat(object), Ok(Some(stat)) if stat.size == *size) {
                    holders.push(osd.config().id);
                }
            }
        }
        Ok(Snapshot { map, objects, holders, sent_bytes })
    }

    /// The pool's number of replicas.
    pub fn size(&self) -> u32 {
        self.map.pools().next().map_or(0, |(_, pool)| pool.size)
    }

    pub fn has_strays(&self) -> bool {
        self.holders.iter().any(|osds| osds.len() > self.size() as usize)
    }

    pub fn check_redundancy(&self, replicas: u32) -> Result<(), String> {
        match self
            .objects
            .iter()
            .zip(&self.holders)
            .find(|(_, osds)| osds.len() < replicas as usize)
        {
            Some(((object, _), osds)) => {
                Err(format!("redundancy fell: only {osds:?} have {object}"))
            }
            None => Ok(()),
        }
    }

    /// The bytes that an OSD has here and not in `other`.
    fn surplus(&self, other: &Snapshot<'_>, osd: OsdId) -> u64 {
        let is_extra =
            |&at: &usize| self.holders[at].contains(&osd) && !other.holders[at].contains(&osd);
        (0..self.objects.len()).filter(is_extra).map(|at| self.objects[at].1).sum()
    }

    /// Returns the bytes sent. With `emptied`, only that OSD's data had a reason to move.
    pub fn check_plan(
        &self,
        before: &Snapshot<'_>,
        plan: &Forecast,
        emptied: Option<OsdId>,
    ) -> Result<u64, String> {
        let sent = self.sent_bytes - before.sent_bytes;
        if sent.abs_diff(plan.bytes) * 50 > plan.bytes || sent < plan.least_bytes {
            return Err(format!("{sent} bytes were sent for {plan:?}"));
        }
        for (osd, _) in self.map.osds() {
            let row = plan.osds.iter().find(|row| row.osd == osd.0);
            let planned = row.map_or((0, 0), |row| (row.bytes_in, row.bytes_out));
            let found = (self.surplus(before, osd), before.surplus(self, osd));
            if found != planned {
                return Err(format!(
                    "{osd} gained and lost {found:?} bytes instead of {planned:?}"
                ));
            }
        }
        match emptied.map(|osd| before.surplus(self, osd)) {
            Some(least) if sent * 100 > least * 105 => {
                Err(format!("{sent} bytes were sent where {least} had to be"))
            }
            _ => Ok(sent),
        }
    }

    pub fn check_restored(&self, before: &Snapshot<'_>) -> Result<(), String> {
        if let Some(pg) = self.map.pgs().find(|&pg| self.map.pg(pg) != before.map.pg(pg)) {
            return Err(format!(
                "after the revert {pg} is on {:?}, not {:?}",
                self.map.pg(pg),
                before.map.pg(pg)
            ));
        }
        let is_same = self.map.crush() == before.map.crush() && self.holders == before.holders;
        is_same.then_some(()).ok_or("the CRUSH map or the stores differ after the revert".into())
    }
}
