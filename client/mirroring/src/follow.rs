//! What a site does with its peer: it compares the records, and as a copy pulls the newest point.
//!
//! The peer is only read. A point counts once the record lists it, for all members together.
//!
//! ```text
//!  compare --> behind? --> 1. create --> 2. keep the --> 3. prepare --> 4. receive --> 5. list the
//!                             members       losing side     record the     write the      point
//!                                           of a resync     transfer       heads            |
//!                                                                                           v
//!                                                              6. describe: copy names and labels
//! ```
//!
//! From stage 3 until stage 5, the record has a [`Partial`], and the members' heads are undefined.
//! Readers see the previous point meanwhile, and a promotion first reverts to it.

use crate::link::{Link, Permit};
use crate::record::{Cursor, Partial, Point, Record, Role, State};
use crate::site::Site;
use crate::turn::{Priority, Turn};
use nacre_client::image::mirror::KEPT;
use nacre_client::{ErrorCode, Result, if_found};
use std::cell::Cell;
use std::time::Duration;

/// How long the copy of a removed source stays in the trash.
pub(crate) const TRASH_TIME: Duration = Duration::from_secs(7 * 86_400);

pub(crate) struct Transfer<'a> {
    pub turn: &'a mut Turn,
    pub peer: &'a Site,
    pub source: &'a Record,
    link: &'a Link,
    bytes: Cell<u64>,
}

impl Site {
    /// Compares a mirror with the peer's, and creates, updates or discards the copy here.
    pub async fn sync(&self, id: &str, peer: &Site, link: &Link) -> Result<()> {
        let work = async |turn: &mut Turn| {
            // A transfer that was resumed may end at a point that is no longer the newest.
            for _ in 0..2 {
                let source = turn.compare(id, peer).await?;
                let Some(source) = source.filter(|it| turn.record.is_behind(it)) else { break };
                // The peer is changing its seal, for which it would evict this site's mount.
                if self.fs.is_some() && source.role() == Role::Switching {
                    break;
                }

                let transfer = Transfer { turn, peer, source: &source, link, bytes: Cell::new(0) };
                Box::pin(transfer.run()).await?;
            }
            Ok(())
        };
        self.in_turn(id, Priority::Job, work).await
    }

    /// Only the comparison of [`Site::sync`]. It interrupts a transfer.
    pub async fn compare(&self, id: &str, peer: &Site) -> Result<()> {
        let work = async |turn: &mut Turn| turn.compare(id, peer).await.map(drop);
        self.in_turn(id, Priority::Command, work).await
    }

    /// Records that the peer does not reply.
    pub async fn mark_unreachable(&self, id: &str) -> Result<()> {
        let mark = async |turn: &mut Turn| {
            if turn.exists() && turn.record.expects_peer() {
                turn.record.set_state(State::Unreachable);
                turn.save().await?;
            }
            Ok(())
        };
        self.in_turn(id, Priority::Job, mark).await
    }
}

impl Record {
    /// Whether [`Site::mark_unreachable`] would change it.
    pub fn expects_peer(&self) -> bool {
        !self.state().outlasts_peer() && self.state() != State::Unreachable
    }
}

impl Turn {
    /// Returns the peer's record, if both sites have the mirror.
    async fn compare(&mut self, id: &str, peer: &Site) -> Result<Option<Record>> {
        // The outer `None` means that the peer has no registry, and the inner one no such record.
        let found = if_found(self.remote(peer.read(id)).await)?;
        let fsid = peer.pool.cluster().fsid();
        // A cluster or a pool that replaces a lost one has removed nothing.
        let is_same_peer = found.is_some() && self.record.source == fsid;
        let source = found.flatten().filter(|source| !source.is_leaving());

        if !self.exists() {
            let Some(source) = source.as_ref().filter(|it| it.is_offered()) else {
                return Ok(None);
            };
            self.site.check_level().await?;
            let Record { id, kind, name, .. } = source.clone();
            self.record = Record { id, kind, name, role: Role::Copy.into(), ..Record::default() };
        }

        // A copy follows a removal only if it was following a primary. After a demotion or a split
        // brain, it may be the data that the user means to keep.
        let follows_removal = is_same_peer && !self.record.state().outlasts_peer();
        self.record = self.record.compared(source.as_ref());

        if self.record.role() == Role::Copy {
            if source.is_some() {
                self.record.source = fsid;
            } else if follows_removal || self.record.points.is_empty() {
                self.record.set_role(Role::Discarded);
            }
        }
        self.commit().await?;
        Ok(source)
    }
}

impl Transfer<'_> {
    async fn run(mut self) -> Result<()> {
        assert_eq!(self.turn.record.role(), Role::Copy, "a transfer overwrites only a copy");
        if self.turn.survey().await?.is_none() {
            return Ok(());
        }
        self.create_members().await?;

        // If an earlier turn has listed the point, only its description is left to do.
        let record = &self.turn.record;
        if record.newest_id() != self.source.newest_id() || record.partial.is_some() {
            self.keep_losing_side().await?;
            self.pull().await?;
        }
        self.describe().await
    }

    /// Stage 1. Each member is recorded as soon as it exists.
    async fn create_members(&mut self) -> Result<()> {
        let record = &self.turn.record;
        let count = self.source.members.len();
        let is_being_created = record.points.is_empty() && record.members.len() < count;
        let has_same_members = record.members.len() == count || is_being_created;
        if record.kind != self.source.kind || !has_same_members {
            return Err(record.error(ErrorCode::Io, "has other members on the peer"));
        }

        for index in record.members.len()..count {
            let member = storage!(self.peer, create(self, index))?;
            self.turn.record.members.push(member);
            self.turn.save().await?;
        }
        Ok(())
    }

    /// Stage 2. A resync overwrites data that only this site has, so that gets a snapshot first.
    async fn keep_losing_side(&mut self) -> Result<()> {
        let Turn { site, record, .. } = &*self.turn;
        let is_due = |point: &Point| record.resync && record.kept != Some(point.id);
        let Some(point) = record.newest().filter(is_due) else { return Ok(()) };
        let site = site.clone();
        let name = format!("{KEPT}{:08x}", point.id as u32);

        // The snapshot is of the heads, so half a transfer is undone, and later starts over.
        if let Some(partial) = &mut self.turn.record.partial {
            partial.must_revert = true;
            partial.cursor = None;
            self.turn.save().await?;
            storage!(site, revert(&site, &self.turn.record, Some(point.id)))?;
        }

        storage!(site, keep(&site, &self.turn.record, &name))?;
        self.turn.record.kept = Some(point.id);
        self.turn.save().await
    }

    /// Stage 3. Continues the recorded transfer if the peer still has both of its ends, or starts
    /// another. Afterwards the heads are at the base, or where the cursor says.
    async fn prepare(&mut self) -> Result<Partial> {
        let (turn, source) = (&mut *self.turn, self.source);
        let base = turn.record.common_point(source).map(|point| point.id);
        let can_resume = |old: &Partial| old.base == base && source.point(old.point).is_some();
        let are_heads_at_base = turn.record.partial.is_none() && base == turn.record.newest_id();
        let mut partial = turn.record.partial.filter(can_resume).unwrap_or(Partial {
            point: source.newest_id().expect("a source is offered only with a point"),
            base,
            must_revert: !are_heads_at_base,
            cursor: None,
        });

        // It is stored before any head changes, so that a promotion knows that it must revert them.
        turn.record.partial = Some(partial);
        turn.save().await?;

        if partial.must_revert {
            storage!(turn.site, revert(&turn.site, &turn.record, base))?;
            turn.prune().await?;
            partial.must_revert = false;
            turn.record.partial = Some(partial);
            turn.save().await?;
        }
        Ok(partial)
    }

    /// Stages 3 to 5.
    async fn pull(&mut self) -> Result<()> {
        let source = self.source;
        let cluster = self.turn.site.pool.cluster().clone();
        let started = cluster.now();
        let partial = self.prepare().await?;
        let point = source.point(partial.point).expect("`prepare` chooses a point of the source");

        // Stage 4: receive. The members before the cursor's are done.
        let first = partial.cursor.map_or(0, |cursor| cursor.member as usize);
        for index in first..source.members.len() {
            let cursor = partial.cursor.filter(|_| index == first);
            storage!(self.peer, receive(self, index, Partial { cursor, ..partial }))?;
        }

        // Stage 5: list the point. The primary may prune any point before it learns that this site
        // has it. So a copy keeps every point that the primary still lists.
        let record = &mut self.turn.record;
        record.retain_points(|own| own.number < point.number && source.point(own.id).is_some());
        record.add_point(point);
        record.terms.clone_from(&source.terms);
        record.partial = None;
        record.resync = false;
        // Without a digest, the copy stays behind until stage 6 is done.
        record.digest = None;

        record.sent_bytes = self.bytes.get();
        record.sent_in_ms = cluster.now().since(started).as_millis() as u64;
        *record = record.compared(Some(source));
        self.turn.commit().await
    }

    /// Stage 6. It comes last, so that a conflict of names never holds up the data.
    async fn describe(&mut self) -> Result<()> {
        storage!(self.peer, describe(self))?;

        let Turn { site, record, .. } = &mut *self.turn;
        let survey = storage!(site, survey(site, record))?;
        record.name = survey.name.unwrap_or(record.name.clone());
        record.digest = Some(survey.digest.finalize());
        *record = record.compared(Some(self.source));
        self.turn.save().await
    }

    pub async fn save_cursor(&mut self, cursor: Cursor) -> Result<()> {
        let partial = self.turn.record.partial.as_mut();
        partial.expect("heads change only under a recorded transfer").cursor = Some(cursor);
        self.turn.save().await
    }

    /// Waits until so many more bytes may be requested from the peer.
    pub async fn admit(&self, bytes: u64) -> Result<Permit<'_>> {
        let admitted = async { Ok(self.link.admit(self.turn.site.pool.cluster(), bytes).await) };
        self.bytes.update(|sum| sum + bytes);
        self.turn.remote(admitted).await
    }
}
