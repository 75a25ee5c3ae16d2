//! Why a shard PG is not clean. No OSD has such a PG, so the evidence is the leader's.

use super::Walk;
use crate::explanation::Cause;
use nacre_maps::Flag;
use nacre_types::PgId;
use std::collections::BTreeSet;

impl Walk<'_> {
    pub(super) fn shard_pg(&mut self, pg: PgId, coded: PgId) {
        let (Some(map), Some(leader)) = (self.map(), &self.evidence.leader) else {
            self.monitors();
            return;
        };
        let state = leader.0.pg.as_ref().map_or("unknown", |pg| &pg.state);
        let (is, on) = (|word| state.split('+').any(|own| own == word), format!("PG {pg}"));
        self.link(&on, format!("PG {pg} places the shards of PG {coded}, and is {state}"));
        if !is("active") || is("stale") {
            return self.pg(coded);
        }
        let (targets, width) = (map.pg_members(pg), map.pool(pg.pool).map_or(0, |pool| pool.size));
        let osds = BTreeSet::from_iter(targets.iter().copied().chain(leader.pg_acting()));
        let down = Vec::from_iter(osds.into_iter().filter(|&osd| !map.is_up(osd)));
        let mut flags = [Flag::NoRecover, Flag::NoBackfill, Flag::NoRebalance].into_iter();
        if is("clean") {
            self.leaf(Cause::Nothing, on, "all shards are on their targets");
        } else if is("backfill_toofull") {
            self.leaf(Cause::BackfillFull, on, "a target has no room for more shards");
            self.step("add a disk, or delete data", Some("nacre osd df".into()));
        } else if !down.is_empty() {
            self.any_down(&down);
        } else if leader.0.pg.as_ref().is_some_and(|pg| !pg.waiting_for.is_empty()) {
            self.leaf(Cause::Unfound, on, "some stripes have too few shards to be read or rebuilt");
        } else if targets.len() < width as usize {
            let says = format!("its rule finds {} of {width} failure domains", targets.len());
            self.leaf(Cause::TooFewOsds, on, says);
            self.step("add a host, or set a smaller profile", Some("nacre osd tree".into()));
        } else if let Some(flag) = flags.find(|&it| map.flags().contains(it) && !is("surveying")) {
            self.flag(flag.as_str(), "shards may wait for it");
        } else {
            let work = if is("surveying") { "located" } else { "rebuilt or moved" };
            self.leaf(Cause::InProgress, on, format!("its shards are being {work}"));
            self.wait_step("the primary works through the PG", Some(pg));
        }
        if is("degraded") {
            self.step(
                "list any objects with too few shards: bring their OSDs back, or remove or \
                 overwrite them",
                Some(format!("nacre pg list-unfound {coded}")),
            );
        }
    }
}
