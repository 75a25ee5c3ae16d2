//! What a site does with its peer: it compares the records, and as a copy pulls the newest point.
//!
//! The peer is only read. A point counts once the record lists it, for all members together.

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
                // A mount now would only be evicted.
                if self.fs.is_some() && source.role() == Role::Switching {
                    break;
                }
                let (turn, bytes) = (&mut *turn, Cell::new(0));
                Box::pin(Transfer { turn, peer, source: &source, link, bytes }.run()).await?;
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
        // Forgetting a last point that is on its way would invite a forced promotion.
        !self.state().is_lasting() && !matches!(self.state(), State::Unreachable | State::Finishing)
    }
}

impl Turn {
    /// Returns the peer's record, if both sites have the mirror.
    async fn compare(&mut self, id: &str, peer: &Site) -> Result<Option<Record>> {
        let (found, fsid) =
            (if_found(self.remote(peer.read(id)).await)?, peer.pool.cluster().fsid());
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
        let state = self.record.state();
        let is_discarded = is_same_peer && !state.is_lasting() && state != State::Finishing;
        self.record = self.record.compared(source.as_ref());
        match &source {
            _ if self.record.role() != Role::Copy => {}
            Some(_) => self.record.source = fsid,
            None if is_discarded || self.record.points.is_empty() => {
                self.record.set_role(Role::Discarded);
            }
            None => {}
        }
        self.commit().await.map(|()| source)
    }
}

impl Transfer<'_> {
    async fn run(mut self) -> Result<()> {
        if self.turn.survey().await?.is_none() {
            return Ok(());
        }
        self.create_members().await?;
        let record = &self.turn.record;
        if record.newest_id() != self.source.newest_id() || record.partial.is_some() {
            self.keep_losing_side().await?;
            self.pull().await?;
        }
        storage!(self.peer, describe(&self))?;
        let Turn { site, record, .. } = &mut *self.turn;
        let survey = storage!(site, survey(site, record))?;
        record.name = survey.name.unwrap_or(record.name.clone());
        record.digest = Some(survey.digest.finalize());
        *record = record.compared(Some(self.source));
        self.turn.save().await
    }

    async fn create_members(&mut self) -> Result<()> {
        let (record, count) = (&self.turn.record, self.source.members.len());
        let is_growing = record.points.is_empty() && record.members.len() < count;
        if record.kind != self.source.kind || record.members.len() != count && !is_growing {
            return Err(record.error(ErrorCode::Io, "has other members on the peer"));
        }
        for index in record.members.len()..count {
            let member = storage!(self.peer, create(self, index))?;
            self.turn.record.members.push(member);
            self.turn.save().await?;
        }
        Ok(())
    }

    async fn keep_losing_side(&mut self) -> Result<()> {
        let Turn { site, record, .. } = &*self.turn;
        let is_due = |point: &Point| record.resync && record.kept != Some(point.id);
        let Some(point) = record.newest().filter(is_due) else { return Ok(()) };
        let (site, name) = (site.clone(), format!("{KEPT}{:08x}", point.id as u32));
        if let Some(partial) = &mut self.turn.record.partial {
            (partial.must_revert, partial.cursor) = (true, None);
            self.turn.save().await?;
            storage!(site, revert(&site, &self.turn.record, Some(point.id)))?;
        }
        storage!(site, keep(&site, &self.turn.record, &name))?;
        self.turn.record.kept = Some(point.id);
        self.turn.save().await
    }

    /// Continues the recorded transfer if the peer still has both of its ends, or starts another.
    async fn prepare(&mut self) -> Result<Partial> {
        let (turn, source) = (&mut *self.turn, self.source);
        let base = turn.record.common_point(source).map(|point| point.id);
        let can_resume = |old: &Partial| old.base == base && source.point(old.point).is_some();
        let mut partial = turn.record.partial.filter(can_resume).unwrap_or(Partial {
            point: source.newest_id().unwrap_or_default(),
            base,
            must_revert: turn.record.partial.is_some() || base != turn.record.newest_id(),
            cursor: None,
        });
        turn.record.partial = Some(partial);
        turn.save().await?;
        if std::mem::take(&mut partial.must_revert) {
            storage!(turn.site, revert(&turn.site, &turn.record, base))?;
            turn.prune().await?;
            turn.record.partial = Some(partial);
            turn.save().await?;
        }
        Ok(partial)
    }

    async fn pull(&mut self) -> Result<()> {
        let (cluster, source) = (self.turn.site.pool.cluster().clone(), self.source);
        let (started, partial) = (cluster.now(), self.prepare().await?);
        let first = partial.cursor.map_or(0, |cursor| cursor.member as usize);
        for index in first..source.members.len() {
            let cursor = partial.cursor.filter(|_| index == first);
            storage!(self.peer, receive(self, index, Partial { cursor, ..partial }))?;
        }
        let point = source.point(partial.point).unwrap_or_default();
        let record = &mut self.turn.record;
        // The primary may prune any point before it learns that this site has it. So a copy keeps
        // every point that the primary still lists.
        record.retain_points(|own| own.number < point.number && source.point(own.id).is_some());
        record.add_point(point);
        (record.partial, record.digest, record.resync) = (None, None, false);
        record.terms.clone_from(&source.terms);
        record.sent_bytes = self.bytes.get();
        record.sent_in_ms = cluster.now().since(started).as_millis() as u64;
        *record = record.compared(Some(source));
        self.turn.commit().await
    }

    pub async fn save_cursor(&mut self, cursor: Cursor) -> Result<()> {
        self.turn.record.partial.iter_mut().for_each(|partial| partial.cursor = Some(cursor));
        self.turn.save().await
    }

    /// Waits until so many more bytes may be requested from the peer.
    pub async fn admit(&self, bytes: u64) -> Result<Permit<'_>> {
        let admitted = async { Ok(self.link.admit(self.turn.site.pool.cluster(), bytes).await) };
        self.bytes.update(|sum| sum + bytes);
        self.turn.remote(admitted).await
    }
}
