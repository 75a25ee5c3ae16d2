//! What a site does without its peer: it takes points, and changes its role on a user's command.
//!
//! Every call can be repeated. [`Role`] has the diagram of the changes.

use crate::record::{Kind, Point, Record, Role, State};
use crate::site::{MIRRORS_MAX, Site, Survey, covering};
use crate::turn::{POLL_PERIOD, Priority, Turn};
use nacre_client::{ErrorCode, OpError, Result, if_found};
use nacre_types::mutant;
use std::time::Duration;

/// The lock that keeps two new mirrors from claiming one member.
const ENABLING: &str = "enabling";

impl Site {
    /// Starts to mirror something, with this site as its primary.
    pub async fn enable(&self, kind: Kind, name: &str) -> Result<()> {
        self.check_level().await?;
        let id = format!("{:016x}", self.pool.cluster().random());

        // The first turn records the mirror, and the second takes its first point.
        let create = async |turn: &mut Turn| {
            let members = storage!(self, resolve(self, kind, name))?;
            let all = self.list().await?;
            match covering(&all, kind, &members)? {
                Some(old) if old.is_leaving() => self.advance(&old.id).await?,
                Some(_) => return Ok(()),
                None => {}
            }
            if all.len() >= MIRRORS_MAX {
                let text = format!("there are {MIRRORS_MAX} mirrors here: use another pool");
                return Err(OpError::new(ErrorCode::TooLarge, text));
            }

            turn.record = Record {
                id: id.clone(),
                kind: kind.into(),
                name: name.into(),
                members,
                ..Record::default()
            };
            for member in &turn.record.members {
                if storage!(self, is_unfinished(self, member))? {
                    let problem = "is still being created: try again later";
                    return Err(turn.record.error(ErrorCode::Busy, problem));
                }
            }

            turn.record.begin_term(self.pool.cluster().random());
            turn.save().await
        };
        self.in_turn(ENABLING, Priority::Command, create).await?;
        self.in_turn(&id, Priority::Command, Turn::advance).await
    }

    /// Ends mirroring. The peer then moves its copy to the trash.
    pub async fn disable(&self, id: &str) -> Result<()> {
        let leave = async |turn: &mut Turn| {
            let role = match &turn.record {
                _ if !turn.exists() => return Ok(()),
                record if record.is_primary() => Role::Leaving,
                // Without a point it could never be promoted, and it has no data to lose.
                record if record.points.is_empty() => Role::Discarded,
                record => {
                    let problem = "is not the primary: disable it on the peer, or promote it first";
                    return Err(record.error(ErrorCode::InvalidArgument, problem));
                }
            };
            turn.record.set_role(role);
            turn.commit().await
        };
        self.in_turn(id, Priority::Command, leave).await
    }

    /// Sets [`Record::every_seconds`] and [`Record::start_seconds`].
    pub async fn set_interval(&self, id: &str, seconds: u64, start_seconds: u32) -> Result<()> {
        // A repeated call must not interrupt a transfer.
        let record = self.get(id).await?;
        if record.every_seconds == Some(seconds) && record.start_seconds == start_seconds {
            return Ok(());
        }

        let set = async |turn: &mut Turn| {
            turn.must_exist()?;
            turn.record.every_seconds = Some(seconds);
            turn.record.start_seconds = start_seconds;
            turn.save().await
        };
        self.in_turn(id, Priority::Command, set).await
    }

    /// Completes an interrupted step, forgets what was removed, and on the primary takes a point.
    pub async fn advance(&self, id: &str) -> Result<()> {
        self.in_turn(id, Priority::Job, Turn::advance).await
    }

    /// Closes the primary to writes, and takes its last point. `Busy` while it is in use.
    pub async fn demote(&self, id: &str) -> Result<()> {
        // Kubernetes repeats this call until a copy is ready, so it must leave the transfer alone.
        if self.get(id).await?.role() == Role::Copy {
            return Ok(());
        }
        self.in_turn(id, Priority::Command, Turn::demote).await
    }

    /// Makes this site the primary, at its newest point. Without `force` it fails with `TryAgain`
    /// while the peer's last point is on its way, and `InvalidArgument` unless the peer is demoted.
    pub async fn promote(&self, id: &str, force: bool) -> Result<()> {
        // A refusal should not interrupt the transfer that it waits for.
        self.get(id).await?.check_promotable(force)?;

        let promote = async |turn: &mut Turn| {
            // Stage 1: check again, under the lease. A group that has lost an image can still be
            // promoted.
            if_found(turn.survey().await)?;
            turn.must_exist()?;
            turn.record.check_promotable(force)?;
            if turn.record.is_primary() {
                return Ok(());
            }
            if self.fs.is_some() {
                Box::pin(crate::subvolumes::restore_size(&turn.site, &turn.record)).await?;
            }

            // Stage 2: record the new term. From here on, any later turn completes the promotion.
            let record = &mut turn.record;
            record.begin_term(self.pool.cluster().random());
            record.set_role(Role::Switching);
            record.set_state(State::Unknown);
            record.resync = false;
            // An abandoned transfer may have left snapshots.
            record.must_prune = record.partial.is_some();

            // Stage 3: `commit` undoes such a transfer, unseals the members, and records `Primary`.
            turn.commit().await
        };
        self.in_turn(id, Priority::Command, promote).await
    }

    /// Decides a recorded split brain in the peer's favour. Without one it does nothing.
    pub async fn resync(&self, id: &str) -> Result<()> {
        let is_needed = |record: &Record| {
            if record.is_writable() {
                let problem = "is a primary: to give up its changes, demote it first";
                return Err(record.error(ErrorCode::InvalidArgument, problem));
            }
            Ok(record.state() == State::SplitBrain)
        };
        if !is_needed(&self.get(id).await?)? {
            return Ok(());
        }

        let order = async |turn: &mut Turn| {
            turn.must_exist()?;
            turn.record.resync |= is_needed(&turn.record)?;
            turn.save().await
        };
        self.in_turn(id, Priority::Command, order).await
    }

    /// For a caller without access to the peer: waits until the job has looked at it anew.
    pub async fn recheck(&self, id: &str, wait: Duration) -> Result<()> {
        // A new comparison adds nothing if the peer's demotion, or its absence, is known already.
        let record = self.get(id).await?;
        let has_seen_demotion = record.role() == Role::Copy
            && matches!(record.state(), State::Finishing | State::Promotable);
        if has_seen_demotion || record.is_writable() || record.state() == State::NoPrimary {
            return Ok(());
        }

        // The job replaces `Unknown` at its next comparison. A copy must not forget a state that
        // decides whether it may be promoted or discarded, because the peer may never return.
        let forget = async |turn: &mut Turn| {
            turn.must_exist()?;
            if turn.record.role() == Role::Demoted || !turn.record.state().outlasts_peer() {
                turn.record.set_state(State::Unknown);
            }
            turn.save().await
        };
        self.in_turn(id, Priority::Command, forget).await?;

        let cluster = self.pool.cluster();
        let until = cluster.now() + wait;
        while self.get(id).await?.state() == State::Unknown {
            if cluster.now() >= until {
                let problem = "has not been compared with its peer: see `nacre job ls`";
                return Err(record.error(ErrorCode::TimedOut, problem));
            }
            cluster.sleep(POLL_PERIOD).await;
        }
        Ok(())
    }
}

impl Record {
    /// Without `force`, only a copy that has the last point of a demoted peer may take over. The
    /// demoted site itself may not, or both could be promoted after one demotion.
    fn check_promotable(&self, force: bool) -> Result<()> {
        if self.is_writable() || (force && !self.points.is_empty()) {
            return Ok(());
        }

        let (code, problem) = match (self.role(), self.state()) {
            (Role::Copy, State::Promotable) => return Ok(()),
            (Role::Copy, State::Finishing) => (
                ErrorCode::TryAgain,
                "still lacks the peer's last point: wait, or lose it with --force",
            ),
            _ if self.points.is_empty() => {
                (ErrorCode::InvalidArgument, "has no complete point yet, and cannot be promoted")
            }
            (_, State::SplitBrain) => (
                ErrorCode::InvalidArgument,
                "has a split brain: run `nacre mirror resync` on the losing site, or add --force",
            ),
            (Role::Demoted, _) => (
                ErrorCode::InvalidArgument,
                "was handed over to the peer: promote it there, or take it back with --force",
            ),
            _ => (
                ErrorCode::InvalidArgument,
                "is not known to be demoted on the peer: run `nacre mirror demote` there. If the \
                 peer is lost, --force continues from the last complete point",
            ),
        };
        Err(self.error(code, problem))
    }
}

impl Turn {
    /// `None` if the mirror does not exist, or has ended because its members are gone.
    pub async fn survey(&mut self) -> Result<Option<Survey>> {
        if !self.exists() {
            return Ok(None);
        }

        let survey = storage!(self.site, survey(&self.site, &self.record))?;
        if survey.missing == 0 {
            self.replace_lost(&survey.lost).await?;
            return Ok(Some(survey));
        }
        if survey.missing < self.record.members.len() {
            let problem = "has lost an image: restore it from the trash, or disable mirroring";
            return Err(self.record.error(ErrorCode::NotFound, problem));
        }

        self.record.set_role(Role::Leaving);
        self.commit().await?;
        Ok(None)
    }

    /// An administrator can remove a sealed subvolume's snapshots. Between two transfers, its head
    /// still equals the newest point.
    async fn replace_lost(&mut self, lost: &[u64]) -> Result<()> {
        let Turn { site, record, .. } = self;
        if record.is_writable() {
            return Ok(());
        }

        let retaken = record.newest_id().filter(|id| lost.contains(id) && record.partial.is_none());
        if let Some(id) = retaken {
            storage!(site, snapshot(site, record, (None, id)))?;
        }

        record.retain_points(|point| !lost.contains(&point.id) || retaken == Some(point.id));
        record.synced_ms = record.synced_ms.min(record.newest().map_or(0, |it| it.as_of_ms));
        self.save().await
    }

    async fn advance(&mut self) -> Result<()> {
        let Some(survey) = self.survey().await?.filter(|_| self.record.is_primary()) else {
            return Ok(());
        };

        // A changed group is an error, but the images that are mirrored still get their point.
        let is_whole = self.check_whole(&survey);
        self.take_point(survey).await?;
        self.commit().await.and(is_whole)
    }

    fn check_whole(&self, survey: &Survey) -> Result<()> {
        if survey.name.is_some() {
            return Ok(());
        }
        let problem = "has other members than the mirrored ones: undo that change, or disable \
                       mirroring and enable it again";
        Err(self.record.error(ErrorCode::InvalidArgument, problem))
    }

    /// If nothing has changed, it only moves the newest point's time: a new point of the same data
    /// would make a failover and failback look like a split brain. The record is not stored.
    async fn take_point(&mut self, mut survey: Survey) -> Result<()> {
        let Turn { site, record, .. } = self;
        assert!(record.is_writable(), "only the site that takes writes takes points");

        // The time is read first, so that the point has every write acknowledged before it.
        let as_of_ms = site.pool.cluster().wall_ms();
        record.name = survey.name.take().unwrap_or(record.name.clone());
        record.is_pool_wide = site.is_pool_wide.unwrap_or(record.is_pool_wide);

        // The newest point can stay only if its snapshots exist, and names and sizes are the same.
        // `snapshot` then compares the data.
        let digest = Some(survey.digest.finalize());
        let newest = record.newest().unwrap_or_default();
        let may_stay = record.digest == digest && !survey.lost.contains(&newest.id);
        let id = site.pool.cluster().random();
        let is_taken = storage!(site, snapshot(site, record, (may_stay.then_some(newest.id), id)))?;

        record.retain_points(|point| !survey.lost.contains(&point.id));
        if !is_taken && let Some(newest) = record.points.last_mut() {
            newest.as_of_ms = as_of_ms;
            return Ok(());
        }
        record.add_point(Point { id, term: record.term().id, number: newest.number + 1, as_of_ms });
        record.digest = digest;
        Ok(())
    }

    async fn demote(&mut self) -> Result<()> {
        // Stage 1: check. The peer could not take over a group whose members have changed.
        self.must_exist()?;
        if !self.record.is_primary() {
            return Ok(());
        }
        match self.survey().await? {
            Some(survey) => self.check_whole(&survey)?,
            None => self.must_exist()?,
        }

        // Stage 2: record the attempt, so that a later turn removes the seals if this one dies.
        self.record.set_role(Role::Switching);
        self.save().await?;

        // Stage 3: seal the members, and take the last point.
        let switching = self.record.clone();
        let closed = self.close().await;
        if closed.is_err() {
            self.record = switching;
        }

        // Stage 4: store `Demoted` together with that point. After a failure the role is still
        // `Switching`, which `commit` turns back into `Primary`.
        let committed = self.commit().await;
        closed.and(committed)
    }

    /// The seal comes first, so that no write can follow the last point.
    async fn close(&mut self) -> Result<()> {
        storage!(self.site, seal(&self.site, &self.record))?;
        if !mutant!(MirrorSkipsLastPoint) {
            let survey = storage!(self.site, survey(&self.site, &self.record))?;
            self.take_point(survey).await?;
        }

        self.record.set_role(Role::Demoted);
        self.record.set_state(State::Unknown);
        Ok(())
    }
}
