//! Which client holds what: the right to keep, write or at least find an inode.
//!
//! Two levels conflict if one of them is `Exclusive` and the other at least `Shared`. Whoever needs
//! an inode for itself has the others asked for theirs first; they answer by giving back. A recall
//! and a grant may cross on the way, so each grant has a number, and only giving back the newest
//! one counts.

use nacre_types::Instant;
use nacre_wire::messages::{FsGrowing, FsHold, FsOp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After somebody had to be asked for an inode, it is held by nobody who has not asked for it by
/// itself: two hosts at work in one directory would recall it from each other all the time.
const CONTENDED: Duration = Duration::from_secs(1);
/// Announced sizes that are kept. Further ones show in totals when they are reported.
const GROWING_MAX: usize = 4096;

/// What one session holds of one inode, and the number of the newest grant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Held {
    pub level: FsHold,
    pub grant: u64,
    /// What it was asked to keep at most.
    pub recalled: Option<FsHold>,
    /// Its writer last reported it as closed. It may overwrite the file again without a request.
    pub is_closed: bool,
}

/// Who holds which inodes of a file system, by inode and session. It lies in memory alone: clients
/// say again what they hold when a server takes over.
#[derive(Debug, Default)]
pub struct Holds {
    by_inode: BTreeMap<u64, BTreeMap<u64, Held>>,
    counts: BTreeMap<u64, usize>,
    contended: BTreeMap<u64, Instant>,
    /// When each open recall was sent, by inode and session.
    recalls: BTreeMap<(u64, u64), Instant>,
    last_grant: u64,
    /// Sessions that have not come back since this server took over: what they hold is unknown.
    absent: BTreeSet<u64>,
    /// Sizes that writers have announced and not reported, by inode.
    growing: BTreeMap<u64, FsGrowing>,
    /// The directories that are held `Exclusive`, with their sessions.
    delegations: BTreeSet<(u64, u64)>,
}

impl Holds {
    /// Of one run of a file system's servers: its grants are newer than those of all before.
    pub fn of_run(run: u64) -> Holds {
        Holds { last_grant: run << 32, ..Holds::default() }
    }

    /// Whether a session has not come back since this server took over, so that what it holds is
    /// unknown.
    pub fn is_absent(&self, session: u64) -> bool {
        self.absent.contains(&session)
    }

    /// Whether some session has not come back yet: then any inode may be open there.
    pub fn any_absent(&self) -> bool {
        !self.absent.is_empty()
    }

    /// Notes that a session of a former server is awaited, or that it is not any more.
    pub fn set_absent(&mut self, session: u64, absent: bool) {
        match absent {
            true => self.absent.insert(session),
            false => self.absent.remove(&session),
        };
    }

    /// What a session holds of an inode; `None` if nothing.
    pub fn of(&self, ino: u64, session: u64) -> Option<&Held> {
        self.by_inode.get(&ino)?.get(&session)
    }

    /// The level at which a session holds an inode; `Nothing` if it does not.
    pub fn level(&self, ino: u64, session: u64) -> FsHold {
        self.of(ino, session).map_or(FsHold::Nothing, |held| held.level)
    }

    /// Whether any session holds the inode, if only as open. Absent ones do not count.
    pub fn is_held(&self, ino: u64) -> bool {
        self.by_inode.contains_key(&ino)
    }

    /// How many inodes a session holds.
    pub fn count(&self, session: u64) -> usize {
        self.counts.get(&session).copied().unwrap_or(0)
    }

    /// Whether nobody but `session` holds more of it than `level`.
    pub fn others_at_most(&self, ino: u64, session: u64, level: FsHold) -> bool {
        self.above(ino, session, level).next().is_none()
    }

    /// Who but `session` holds more than `level`.
    pub fn above(&self, ino: u64, session: u64, level: FsHold) -> impl Iterator<Item = u64> {
        let all = self.by_inode.get(&ino).into_iter().flatten();
        all.filter(move |&(&who, held)| who != session && held.level > level).map(|(&who, _)| who)
    }

    /// The highest level that does not conflict with what others hold.
    pub fn possible(&self, ino: u64, session: u64) -> FsHold {
        let all = self.by_inode.get(&ino).into_iter().flatten();
        let others = all.filter(|&(&who, _)| who != session).map(|(_, held)| held.level).max();
        match others {
            None | Some(FsHold::Nothing | FsHold::Open) => FsHold::Exclusive,
            Some(FsHold::Shared) => FsHold::Shared,
            Some(FsHold::Exclusive) => FsHold::Open,
        }
    }

    /// Whether the inode was recalled from somebody within the last `CONTENDED`.
    pub fn is_contended(&self, ino: u64, now: Instant) -> bool {
        self.contended.get(&ino).is_some_and(|&until| until > now)
    }

    /// Gives at least `level`; what is held already stays. Answers what is held, and the grant.
    pub fn grant(&mut self, ino: u64, session: u64, level: FsHold) -> (FsHold, u64) {
        let before = self.level(ino, session);
        let level = before.max(level);
        if level == FsHold::Nothing {
            return (level, 0);
        }
        assert!(self.possible(ino, session) >= level, "inode {ino} is held twice");
        let recalled = self.of(ino, session).and_then(|held| held.recalled);
        if recalled.is_some() {
            // It is on its way back: a newer grant would make that void.
            return (FsHold::Nothing, 0);
        }
        self.last_grant += 1;
        let is_closed = self.of(ino, session).is_some_and(|held| held.is_closed);
        let held = Held { level, grant: self.last_grant, recalled: None, is_closed };
        if self.by_inode.entry(ino).or_default().insert(session, held).is_none() {
            *self.counts.entry(session).or_default() += 1;
        }
        (level, held.grant)
    }

    /// A session keeps at most `level` of an inode from now on. A recall that this meets is over.
    pub fn lower(&mut self, ino: u64, session: u64, level: FsHold) {
        let Some(holders) = self.by_inode.get_mut(&ino) else { return };
        let Some(held) = holders.get_mut(&session) else { return };
        if held.level == FsHold::Exclusive && level < FsHold::Exclusive {
            self.growing.remove(&ino);
        }
        held.level = held.level.min(level);
        if level < FsHold::Exclusive {
            self.delegations.remove(&(ino, session));
        }
        held.recalled = held.recalled.filter(|&asked| held.level > asked);
        if held.recalled.is_none() {
            self.recalls.remove(&(ino, session));
        }
        if held.level == FsHold::Nothing {
            holders.remove(&session);
            if holders.is_empty() {
                self.by_inode.remove(&ino);
            }
            let count = self.counts.get_mut(&session).expect("what is held is counted");
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&session);
            }
        }
    }

    /// Whether a session was asked to give back some of an inode, and has not done so yet.
    pub fn is_recalled(&self, ino: u64, session: u64) -> bool {
        self.of(ino, session).is_some_and(|held| held.recalled.is_some())
    }

    /// A client that came back still holds what it did, under a new grant: it does not know what
    /// was asked of it meanwhile.
    pub fn renew(&mut self, ino: u64, session: u64, level: FsHold) -> u64 {
        if let Some(held) = self.by_inode.get_mut(&ino).and_then(|all| all.get_mut(&session)) {
            held.recalled = None;
            self.recalls.remove(&(ino, session));
        }
        self.grant(ino, session, level).1
    }

    /// Notes that a session is asked to keep at most `level`. Answers its newest grant, or none if
    /// it was asked before.
    pub fn recall(&mut self, ino: u64, session: u64, level: FsHold, now: Instant) -> Option<u64> {
        self.contended.insert(ino, now + CONTENDED);
        if self.contended.len() > 10_000 {
            self.contended.retain(|_, &mut until| until > now);
        }
        let held = self.by_inode.get_mut(&ino).and_then(|holders| holders.get_mut(&session));
        let held = held.filter(|held| held.recalled.is_none_or(|asked| asked > level))?;
        held.recalled = Some(level);
        self.recalls.entry((ino, session)).or_insert(now);
        Some(held.grant)
    }

    /// Every inode a session holds above a level.
    pub fn all(&self, session: u64, above: FsHold) -> Vec<u64> {
        let held = |holders: &BTreeMap<u64, Held>| {
            holders.get(&session).is_some_and(|held| held.level > above)
        };
        self.by_inode.iter().filter(|(_, holders)| held(holders)).map(|(&ino, _)| ino).collect()
    }

    /// Notes that an inode which was just granted is a directory.
    pub fn note_directory(&mut self, ino: u64, session: u64) {
        if self.level(ino, session) == FsHold::Exclusive {
            self.delegations.insert((ino, session));
        }
    }

    /// Notes whether a request that has succeeded shows a file to be closed, or to be written.
    pub fn note_use(&mut self, session: u64, op: &FsOp) {
        let (ino, is_closed) = match op {
            FsOp::Written(written) => (written.ino, written.clean),
            FsOp::Extend(extend) => (extend.ino, false),
            FsOp::Hold(want) => (want.ino, false),
            _ => return,
        };
        if let Some(held) = self.by_inode.get_mut(&ino).and_then(|all| all.get_mut(&session)) {
            held.is_closed = is_closed;
        }
    }

    /// Every delegated directory, with its session.
    pub fn delegations(&self) -> impl Iterator<Item = (u64, u64)> {
        self.delegations.iter().copied()
    }

    /// Keeps an announced size, if it comes from the file's writer.
    pub fn announce(&mut self, session: u64, growth: FsGrowing) {
        if self.level(growth.ino, session) == FsHold::Exclusive && self.growing.len() < GROWING_MAX
        {
            self.growing.insert(growth.ino, growth);
        }
    }

    /// The file's writer has reported its size.
    pub fn end_growth(&mut self, ino: u64) {
        self.growing.remove(&ino);
    }

    /// The sizes that writers have announced and not reported.
    pub fn growing(&self) -> impl Iterator<Item = &FsGrowing> {
        self.growing.values()
    }

    /// Every open recall: the inode, the session, and when it was sent.
    pub fn recalls(&self) -> impl Iterator<Item = (u64, u64, Instant)> {
        self.recalls.iter().map(|(&(ino, session), &since)| (ino, session, since))
    }

    /// The inodes that are held `Exclusive`, by session.
    pub fn writers(&self) -> BTreeMap<u64, Vec<u64>> {
        let mut writers: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (&ino, holders) in &self.by_inode {
            for (&session, _) in holders.iter().filter(|one| one.1.level == FsHold::Exclusive) {
                writers.entry(session).or_default().push(ino);
            }
        }
        writers
    }

    /// Panics if an inode is held `Exclusive` by one session and at least `Shared` by another (F3).
    pub fn check(&self) {
        for (ino, holders) in &self.by_inode {
            let exclusive = holders.values().filter(|h| h.level == FsHold::Exclusive).count();
            let shared = holders.values().filter(|h| h.level == FsHold::Shared).count();
            assert!(exclusive == 0 || exclusive == 1 && shared == 0, "inode {ino} is held twice");
        }
    }
}
