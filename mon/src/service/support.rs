//! Replicated state from level 2: crash reports, health mutes, snapshot schedules, and the changes
//! that clients report to the audit log. At level 1 it is empty, and adds no byte to a batch or a
//! checkpoint. Level 3 adds jobs, their remotes, and keys.

use super::job::{StoredJob, StoredRemote};
use super::schedule::StoredSchedule;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// Reported changes that are kept of administrators, and as many of other clients.
pub(crate) const CLAIMS_MAX: usize = 5_000;

/// A bounded `nacre_admin::crash::Report`, with what the monitors know about it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredCrash {
    #[prost(string, tag = "1")]
    pub entity: String,
    #[prost(uint64, tag = "2")]
    pub received_ms: u64,
    #[prost(bool, tag = "3")]
    pub archived: bool,
    #[prost(uint64, tag = "4")]
    pub crashed_ms: u64,
    #[prost(string, tag = "5")]
    pub process: String,
    #[prost(string, tag = "6")]
    pub host: String,
    #[prost(string, tag = "7")]
    pub version: String,
    #[prost(string, tag = "8")]
    pub message: String,
    /// Lines of text, like `log`.
    #[prost(bytes = "bytes", tag = "9")]
    pub backtrace: Bytes,
    #[prost(bytes = "bytes", tag = "10")]
    pub log: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredMute {
    #[prost(string, tag = "1")]
    pub by: String,
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
    /// The lowest `Check::extent` since the mute began.
    #[prost(uint64, tag = "3")]
    pub extent: u64,
    /// The Raft term in which it began.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// The `Check::subjects` that have failed ever since.
    #[prost(fixed64, repeated, tag = "5")]
    pub subjects: Vec<u64>,
}

/// A change that a client says it has made.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Claim {
    #[prost(string, tag = "1")]
    pub entity: String,
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    #[prost(bool, tag = "3")]
    pub by_admin: bool,
    #[prost(string, tag = "4")]
    pub command: String,
    #[prost(string, tag = "5")]
    pub arguments: String,
}

/// One effect of a batch. A checkpoint holds the changes that build the state from nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SupportChange {
    /// The ID of a crash, job or remote, a health code or a schedule's target; empty for a claim.
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(oneof = "Effect", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15")]
    pub effect: Option<Effect>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Effect {
    #[prost(message, tag = "2")]
    AddCrash(StoredCrash),
    #[prost(message, tag = "3")]
    ArchiveCrash(()),
    #[prost(message, tag = "4")]
    RemoveCrash(()),
    #[prost(message, tag = "5")]
    Mute(StoredMute),
    #[prost(message, tag = "6")]
    Unmute(()),
    #[prost(message, tag = "7")]
    AddClaim(Claim),
    #[prost(message, tag = "8")]
    SetSchedule(StoredSchedule),
    #[prost(message, tag = "9")]
    RemoveSchedule(()),
    #[prost(message, tag = "10")]
    SetJob(StoredJob),
    #[prost(message, tag = "11")]
    RemoveJob(()),
    #[prost(message, tag = "12")]
    SetRemote(StoredRemote),
    #[prost(message, tag = "13")]
    RemoveRemote(()),
    #[prost(string, tag = "14")]
    SetKey(String),
    #[prost(message, tag = "15")]
    RemoveKey(()),
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Support {
    pub crashes: BTreeMap<String, StoredCrash>,
    pub mutes: BTreeMap<String, StoredMute>,
    pub schedules: BTreeMap<String, StoredSchedule>,
    pub jobs: BTreeMap<String, StoredJob>,
    pub remotes: BTreeMap<String, StoredRemote>,
    /// The records that [`super::keys`] describes.
    pub keys: BTreeMap<String, String>,
    /// Indexed by `Claim::by_admin`, then by entity.
    claims: [BTreeMap<String, VecDeque<Claim>>; 2],
}

impl Support {
    pub fn apply(&mut self, SupportChange { key, effect }: SupportChange) {
        match effect {
            Some(Effect::AddCrash(crash)) => drop(self.crashes.insert(key, crash)),
            Some(Effect::ArchiveCrash(())) => {
                self.crashes.entry(key).and_modify(|crash| crash.archived = true);
            }
            Some(Effect::RemoveCrash(())) => drop(self.crashes.remove(&key)),
            Some(Effect::Mute(mute)) => drop(self.mutes.insert(key, mute)),
            Some(Effect::Unmute(())) => drop(self.mutes.remove(&key)),
            Some(Effect::AddClaim(claim)) => self.add_claim(claim),
            Some(Effect::SetSchedule(schedule)) => drop(self.schedules.insert(key, schedule)),
            Some(Effect::RemoveSchedule(())) => drop(self.schedules.remove(&key)),
            Some(Effect::SetJob(job)) => drop(self.jobs.insert(key, job)),
            Some(Effect::RemoveJob(())) => drop(self.jobs.remove(&key)),
            Some(Effect::SetRemote(remote)) => drop(self.remotes.insert(key, remote)),
            Some(Effect::RemoveRemote(())) => drop(self.remotes.remove(&key)),
            Some(Effect::SetKey(value)) => drop(self.keys.insert(key, value)),
            Some(Effect::RemoveKey(())) => drop(self.keys.remove(&key)),
            // `Service::parse` and `Service::decode` refuse it.
            None => {}
        }
    }

    /// What the OSDs keep a copy of. It has the jobs but not the remotes' secrets, so after a
    /// recovery the jobs fail visibly until their remotes are added again.
    pub fn essentials(&self) -> Support {
        let jobs = self
            .jobs
            .iter()
            .map(|(id, job)| (id.clone(), StoredJob { runs: Default::default(), ..job.clone() }));
        Support { jobs: jobs.collect(), keys: self.keys.clone(), ..Support::default() }
    }

    /// At the limit, the entity with the most claims loses its oldest.
    fn add_claim(&mut self, claim: Claim) {
        let claims = &mut self.claims[usize::from(claim.by_admin)];
        claims.entry(claim.entity.clone()).or_default().push_back(claim);
        if claims.values().map(VecDeque::len).sum::<usize>() > CLAIMS_MAX {
            let age = |own: &VecDeque<Claim>| own.front().map(|claim| u64::MAX - claim.at_ms);
            if let Some(own) = claims.values_mut().max_by_key(|own| (own.len(), age(own))) {
                own.pop_front();
            }
            claims.retain(|_, own| !own.is_empty());
        }
    }

    /// Entity by entity, each one's oldest first.
    pub fn claims(&self) -> impl Iterator<Item = &Claim> {
        self.claims.iter().flat_map(BTreeMap::values).flatten()
    }

    /// The changes that build this state.
    pub fn to_changes(&self) -> Vec<SupportChange> {
        let crashes =
            self.crashes.clone().into_iter().map(|(id, crash)| (id, Effect::AddCrash(crash)));
        let mutes = self.mutes.clone().into_iter().map(|(code, mute)| (code, Effect::Mute(mute)));
        let claims = self.claims().map(|claim| (String::new(), Effect::AddClaim(claim.clone())));
        let schedules =
            self.schedules.clone().into_iter().map(|(id, one)| (id, Effect::SetSchedule(one)));
        let jobs = self.jobs.clone().into_iter().map(|(id, one)| (id, Effect::SetJob(one)));
        let remotes =
            self.remotes.clone().into_iter().map(|(id, one)| (id, Effect::SetRemote(one)));
        let all = crashes.chain(mutes).chain(claims).chain(schedules).chain(jobs).chain(remotes);
        let keys = self.keys.clone().into_iter().map(|(name, one)| (name, Effect::SetKey(one)));
        all.chain(keys).map(|(key, effect)| SupportChange { key, effect: Some(effect) }).collect()
    }
}

/// Fails if a change is of a kind that this release does not know.
pub(super) fn check_known(changes: &[SupportChange]) -> Result<(), String> {
    match changes.iter().all(|change| change.effect.is_some()) {
        true => Ok(()),
        false => Err("it has an unknown kind of crash, mute, schedule or audit record".into()),
    }
}
