//! Objects no good copy of which is reachable: which they are, who was asked, and giving them up.

use super::revert::Outlook;
use crate::log::Entry;
use crate::objects::stored::remove_object;
use crate::pg::state::recovery::{Stage, Tried};
use crate::pg::{Pg, PgContext};
use nacre_admin::osd_daemon::pg::{
    LostMode, MarkedLost, NotReverted, Revert, Source, Unfound, UnfoundObject,
};
use nacre_maps::OsdInfo;
use nacre_types::{EVersion, Feature, Needs, ObjectId, OsdId};
use nacre_wire::messages::{LogKind, LogLevel};
use nacre_wire::{ErrorCode, Transaction};

/// Objects told of at once.
const TOLD_MAX: usize = 1000;

type Refusal = (ErrorCode, String);

impl Pg {
    /// Whether an unfound object can go back to the version before, and nobody would miss anything.
    pub(crate) fn reverts_unseen(&self, object: &ObjectId) -> bool {
        !self.recovery.unseen.is_empty()
            && self.revert_outlook(object).is_ok_and(|outlook| outlook.harmless)
    }

    /// What an administrator's revert would do now. Adopting a copy gives up the lost version for good.
    fn ordered_outlook(
        &self,
        ctx: &PgContext<'_>,
        object: &ObjectId,
    ) -> Result<Outlook, &'static str> {
        let mut outlook: Outlook = self.revert_outlook(object)?;
        outlook.harmless &= outlook.adopted.is_none() || !self.may_get_lost_version(ctx, object);
        Ok(outlook)
    }

    /// Members since the PG was last clean, and whoever has a place in it, that are down and were
    /// not declared lost: what nobody else has, they may have.
    pub(crate) fn absent(&self, ctx: &PgContext<'_>) -> Vec<OsdId> {
        let mut osds = ctx.map.pg_candidates(self.id);
        osds.extend(self.past.participants());
        osds.retain(|&osd| osd != self.me && ctx.map.osd(osd).is_some_and(OsdInfo::may_return));
        osds.into_iter().collect()
    }

    /// Whether every copy of the object is damaged, so that to wait for one is in vain.
    pub(crate) fn is_damaged(&self, ctx: &PgContext<'_>, object: &ObjectId) -> bool {
        self.is_damaged_here(object)
            && self.absent(ctx).is_empty()
            && !self.awaits_salvage(ctx, object)
    }

    /// The same of those copies that could be asked for.
    fn is_damaged_here(&self, object: &ObjectId) -> bool {
        self.recovery.unfound.contains(object)
            && self.recovery.tried.get(object).is_some_and(Tried::is_damaged)
    }

    /// No source is left for a missing object.
    pub(super) fn is_unfound(
        &mut self,
        ctx: &mut PgContext<'_>,
        object: &ObjectId,
        need: EVersion,
    ) {
        if !self.recovery.unfound.insert(object.clone()) {
            return;
        }
        let tried = self.recovery.tried.entry(object.clone()).or_default();
        if !std::mem::replace(&mut tried.told, true) {
            ctx.log(LogLevel::Warning, format!("PG {}: {object} at {need} is unfound", self.id));
        }
        self.ask_for_offers(ctx, object);
        self.recovery_changed(ctx);
    }

    /// Unfound objects for which a source turned up, or that a disk may give after all, are missing
    /// ones again.
    pub(super) fn look_for_unfound(&mut self, ctx: &mut PgContext<'_>) {
        self.salvage_tick(ctx);
        for object in self.recovery.unfound.clone() {
            let found = match self.missing.get(&object) {
                None => true,
                Some(missing) => {
                    !self.sources(ctx, &object, missing.need).is_empty()
                        || self.has_adopted_copy(self.me, &object)
                        || self.ask_disks_again(ctx, &object, missing)
                }
            };
            if found {
                self.recovery.unfound.remove(&object);
                self.recovery_changed(ctx);
            }
        }
        // Whoever was waited for may have been declared lost.
        if self.recovery.unfound.iter().any(|object| self.is_damaged_here(object))
            && self.absent(ctx).is_empty()
        {
            ctx.requests.kick.insert(self.id);
        }
    }

    /// What operations on an unfound object wait for.
    pub(crate) fn needs_found(&self, head: &ObjectId) -> Needs {
        Needs::Unfound { objects: 1, unseen: self.reverts_unseen(head).into() }
    }

    pub(super) fn needs_all_found(&self) -> Needs {
        let unfound = &self.recovery.unfound;
        let unseen = unfound.iter().filter(|object| self.reverts_unseen(object)).count();
        Needs::Unfound { objects: unfound.len() as u64, unseen: unseen as u64 }
    }

    /// The unfound objects, what was tried, and what could be done.
    pub(crate) fn list_unfound(&self, ctx: &PgContext<'_>) -> Unfound {
        let absent = self.absent(ctx);
        let mut candidates = self.past.participants().clone();
        candidates.extend(&absent);
        candidates.extend(self.peers.keys());
        candidates.remove(&self.me);
        let objects = self.recovery.unfound.iter().take(TOLD_MAX).filter_map(|object| {
            let missing = self.missing.get(object)?;
            let source = |&osd: &OsdId| Source {
                osd: osd.0,
                status: self.asked_of(ctx, osd, object).into(),
            };
            let revert = match self.ordered_outlook(ctx, object) {
                Ok(Outlook { to, harmless, .. }) => Revert::Possible {
                    to: if to.seq > 0 { to.to_string() } else { "not existing".into() },
                    loses_nothing: harmless,
                },
                Err(why) => Revert::Impossible { impossible: why.into() },
            };
            Some(UnfoundObject {
                object: object.to_string(),
                need: missing.need.to_string(),
                have: missing.have.to_string(),
                damaged: absent.is_empty() && self.is_damaged_here(object),
                unreadable_here: missing.unread,
                osds: candidates.iter().map(source).collect(),
                revert,
            })
        });
        Unfound {
            pgid: self.id.into(),
            num_unfound: self.recovery.unfound.len(),
            objects: objects.collect(),
        }
    }

    fn asked_of(&self, ctx: &PgContext<'_>, osd: OsdId, object: &ObjectId) -> &'static str {
        let pulled = self.recovery.active.get(object);
        if !ctx.map.is_up(osd) {
            "osd is down"
        } else if pulled
            .is_some_and(|one| matches!(one.stage, Stage::Pull { from, .. } if from == osd))
        {
            "querying"
        } else if self
            .peers
            .get(&osd)
            .and_then(|peer| peer.missing.get(object))
            .is_some_and(|one| one.unread)
        {
            "its disk cannot read it"
        } else if self.peers.contains_key(&osd) {
            "already probed"
        } else {
            "not queried"
        }
    }

    /// An administrator gives up on what cannot be found, for good and on all members.
    pub(crate) fn mark_unfound_lost(
        &mut self,
        ctx: &mut PgContext<'_>,
        mode: LostMode,
        sure: bool,
    ) -> Result<MarkedLost, Refusal> {
        if self.recovery.unfound.is_empty() && self.coding.census.iter().any(|it| it.unfound > 0) {
            let text = "these objects lack only shards: remove or overwrite them as usual";
            return Err((ErrorCode::InvalidArgument, text.into()));
        }
        if self.recovery.unfound.is_empty() {
            return Err((ErrorCode::NotFound, format!("PG {} has no unfound objects", self.id)));
        }
        match mode {
            LostMode::Revert => self.revert_unfound(ctx, sure),
            LostMode::Delete if !sure => {
                let text = "this deletes the objects on all OSDs permanently: repeat it with --yes-i-really-mean-it";
                Err((ErrorCode::InvalidArgument, text.into()))
            }
            LostMode::Delete => self.delete_unfound(ctx),
        }
    }

    fn revert_unfound(
        &mut self,
        ctx: &mut PgContext<'_>,
        sure: bool,
    ) -> Result<MarkedLost, Refusal> {
        let looked = self
            .recovery
            .unfound
            .iter()
            .map(|object| (object.clone(), self.ordered_outlook(ctx, object)));
        let looked: Vec<(ObjectId, Result<Outlook, &str>)> = looked.collect();
        let mut left = Vec::new();
        let mut reverted = 0;
        for (object, outlook) in looked {
            match outlook {
                Ok(_) if !object.snap.is_head() && !ctx.map.level().has(Feature::Salvage) => {
                    let why = "a clone can be reverted only after `nacre upgrade finish`".into();
                    left.push(NotReverted { object: object.to_string(), why });
                }
                Ok(Outlook { harmless: false, adopted: Some(_), .. }) if !sure => {
                    let why = "an OSD that is down or cannot read its disk may have a good copy, \
                               which a revert would replace";
                    left.push(NotReverted { object: object.to_string(), why: why.into() });
                }
                Ok(Outlook { to, harmless: false, .. }) if !sure => {
                    let why = format!(
                        "reverting to {to} loses writes that clients saw acknowledged, or have read"
                    );
                    left.push(NotReverted { object: object.to_string(), why });
                }
                Ok(outlook) => {
                    let text = format!("PG {}: {object} is reverted to {}", self.id, outlook.to);
                    ctx.log(if outlook.harmless { LogLevel::Info } else { LogLevel::Error }, text);
                    self.revert(ctx, &object, outlook)
                        .map_err(|error| self.store_refusal(ctx, &error))?;
                    reverted += 1;
                }
                // It may have gone with its head.
                Err(_) if !self.recovery.unfound.contains(&object) => reverted += 1,
                Err(why) => left.push(NotReverted { object: object.to_string(), why: why.into() }),
            }
        }
        self.kick(ctx);
        if reverted == 0 {
            let why = left
                .first()
                .map(|one| format!("{:?}: {}", one.object, one.why))
                .unwrap_or_default();
            return Err((
                ErrorCode::InvalidArgument,
                format!("none of the unfound objects was reverted; {why}"),
            ));
        }
        Ok(MarkedLost::Reverted { pgid: self.id.into(), reverted, left })
    }

    fn delete_unfound(&mut self, ctx: &mut PgContext<'_>) -> Result<MarkedLost, Refusal> {
        let unfound = std::mem::take(&mut self.recovery.unfound);
        for object in &unfound {
            let Some(missing) = self.missing.get(object) else { continue };
            let mut t = Transaction::new(self.id);
            remove_object(ctx.store, &mut t, object)
                .map_err(|error| self.store_refusal(ctx, &error))?;
            let text = format!("PG {}: {object} at {} is marked lost", self.id, missing.need);
            ctx.log(LogLevel::Error, text);
            let entry =
                Entry::new(LogKind::Lost, object.clone(), self.next_version(ctx), missing.need);
            self.replicate(ctx, object.clone(), t, vec![entry.encode()], None);
        }
        self.kick(ctx);
        Ok(MarkedLost::Deleted { pgid: self.id.into(), deleted: unfound.len() })
    }

    fn store_refusal(
        &mut self,
        ctx: &mut PgContext<'_>,
        error: &nacre_store::StoreError,
    ) -> Refusal {
        self.recovery_store_failed(ctx, error);
        (ErrorCode::Io, error.to_string())
    }
}
