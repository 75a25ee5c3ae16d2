//! Chooses the replica that is nearest to the client, for reads.

use super::call::{Ask, Call};
use super::{Objecter, place};
use nacre_maps::OsdMap;
use nacre_types::{Epoch, Feature, Instant, OsdId, PgId, PoolId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For so long, a write that got no reply may still be on its way to the primary, or wait there.
const UNSETTLED_PERIOD: Duration = Duration::from_secs(60);

/// A replica that leaves a read unanswered for this long gets no more for [`SILENT_PERIOD`].
pub(super) const REPLICA_SILENCE_MAX: Duration = Duration::from_secs(1);
const SILENT_PERIOD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Nearest {
    /// Such replicas, and when they were silent.
    pub(super) silent: BTreeMap<OsdId, Instant>,
    /// The pools and hashes of objects with such a write, and when it was given up. A read at the
    /// primary waits for that write or voids it, which one at a replica would not.
    unsettled: BTreeMap<(PoolId, u32), Instant>,
    /// The types and names of CRUSH buckets that contain the client.
    location: Vec<(String, String)>,
    /// The osdmap that `distances` is of.
    epoch: Epoch,
    /// For each OSD, the lowest type of a bucket that contains it and the client.
    distances: BTreeMap<OsdId, u32>,
}

impl Nearest {
    pub fn new(location: Vec<(String, String)>) -> Nearest {
        Nearest { location, ..Nearest::default() }
    }

    /// Notes a call that has ended without a reply.
    pub fn note_abandoned(&mut self, now: Instant, call: &Call) {
        if let Ask::Object { object, .. } = &call.ask
            && call.attempts > 0
            && call.footprint.is_some_and(|footprint| footprint.mutates)
        {
            self.unsettled.insert(place(object), now);
        }
    }

    /// Notes a call whose connection has failed. Further reads would each wait for that replica.
    pub fn note_lost(&mut self, now: Instant, call: Option<&Call>) {
        let replica: Option<OsdId> =
            call.filter(|call| call.attempts == 1).and_then(|it| it.replica);
        self.silent.extend(replica.map(|osd| (osd, now)));
    }

    pub fn is_unsettled(&self, place: (PoolId, u32)) -> bool {
        self.unsettled.contains_key(&place)
    }

    pub fn expire(&mut self, now: Instant) {
        self.silent.retain(|_, since| now < *since + SILENT_PERIOD);
        self.unsettled.retain(|_, since| now < *since + UNSETTLED_PERIOD);
    }

    /// The acting member of `pg` that is nearer than its primary, if one is.
    pub fn replica(&mut self, map: &OsdMap, pg: PgId) -> Option<OsdId> {
        if self.location.is_empty() || !map.has(Feature::ReplicaReads) {
            return None;
        }
        if self.epoch != map.epoch() {
            (self.epoch, self.distances) = (map.epoch(), self.measure(map));
        }
        let distance = |osd: &OsdId| self.distances.get(osd).copied().unwrap_or(u32::MAX);
        // An affinity of 0 keeps reads from a disk, for example because it is slow.
        let serves =
            |osd: &&OsdId| map.osd(**osd).is_some_and(|it| it.up && it.primary_affinity > 0);
        let (primary, replicas) = map.pg(pg)?.acting.split_first()?;
        let nearest: &OsdId = replicas
            .iter()
            .filter(serves)
            .filter(|osd| !self.silent.contains_key(osd))
            .min_by_key(|osd| distance(osd))?;
        let is_nearer: bool = distance(nearest) < distance(primary);
        let pool = map.pool(pg.pool)?;
        let needs_primary =
            pool.shard_pool().is_some() || pool.has_option(nacre_maps::Pool::CONFIRM_READS);
        (is_nearer && !needs_primary).then_some(*nearest)
    }

    fn measure(&self, map: &OsdMap) -> BTreeMap<OsdId, u32> {
        let crush = map.crush();
        let named = self.location.iter().filter_map(|(kind, name)| {
            crush.bucket_by_name(name).filter(|it| crush.type_name(it.type_id) == Some(kind))
        });
        let (mut open, mut around) = (named.collect::<Vec<_>>(), BTreeSet::new());
        while let Some(bucket) = open.pop() {
            if around.insert((bucket.type_id, bucket.id)) {
                open.extend(crush.parents(bucket.id));
            }
        }
        let (mut distances, mut seen) = (BTreeMap::new(), BTreeSet::new());
        for (distance, id) in around {
            let mut items: Vec<i32> = vec![id];
            while let Some(item) = items.pop() {
                if let Ok(osd) = u32::try_from(item) {
                    distances.entry(OsdId(osd)).or_insert(distance);
                } else if let Some(bucket) = crush.bucket(item).filter(|_| seen.insert(item)) {
                    let held = bucket.items.iter().filter(|it| bucket.item(it.id).is_some());
                    items.extend(held.map(|it| it.id));
                }
            }
        }
        distances
    }
}

impl Objecter {
    /// Only a read's first attempt goes to a replica, so whatever fails there is left to the
    /// primary. A replica would refuse an object that this client is writing.
    pub(super) fn replica_for(
        &mut self,
        map: &OsdMap,
        seq: u64,
        pg: Option<PgId>,
    ) -> Option<OsdId> {
        let call: &Call = self.calls.get(&seq).filter(|call| call.attempts == 0)?;
        let Ask::Object { object, op, .. } = &call.ask else { return None };
        let osd: OsdId = op.is_data_read().then(|| self.nearest.replica(map, pg?))??;
        let mut near = self.by_object.get(&place(object))?.iter();
        if near.any(|seq| self.calls[seq].footprint.is_some_and(|footprint| footprint.mutates))
            || self.nearest.is_unsettled(place(object))
        {
            return None;
        }
        Some(*self.calls.get_mut(&seq)?.replica.insert(osd))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_crush::CrushMap;

    #[test]
    fn an_osd_is_as_far_as_the_smallest_bucket_that_it_shares_with_the_client() {
        let mut text: String = (0..4).map(|osd| format!("device {osd} osd.{osd}\n")).collect();
        text += "type 0 osd\ntype 1 host\ntype 2 zone\ntype 3 root\n";
        let buckets = [
            ("host a", "osd.0 osd.1"),
            ("host b", "osd.2"),
            ("host c", "osd.3"),
            ("zone east", "a b"),
            ("zone west", "c"),
            ("root default", "east west"),
        ];
        for (id, (bucket, items)) in (1..).zip(buckets) {
            text += &format!("{bucket} {{\n id -{id}\n alg straw2\n hash 0\n");
            text.extend(items.split(' ').map(|item| format!(" item {item} weight 1.0\n")));
            text += "}\n";
        }
        let map = OsdMap::initial("f", CrushMap::parse(&text).unwrap(), 1).unwrap();
        let from = |location: &[(&str, &str)]| {
            let location = location.iter().map(|&(kind, name)| (kind.into(), name.into()));
            Vec::from_iter(Nearest::new(location.collect()).measure(&map).into_values())
        };
        assert_eq!(from(&[("host", "a")]), [1, 1, 2, 3]);
        assert_eq!(from(&[("host", "compute"), ("zone", "west")]), [3, 3, 3, 2]);
        assert_eq!(from(&[("zone", "a")]), [0; 0]);
    }
}
