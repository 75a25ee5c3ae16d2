//! The replicated state: maps, configuration, cluster log, answers to recent commands. Pure and
//! total: no clock, no randomness, no knowledge of which monitor it is in; the same batches give
//! the same state everywhere.

mod batch;
pub(crate) mod catalogue;
mod encode;
mod history;
pub(crate) mod job;
pub(crate) mod keys;
pub(crate) mod movement;
mod parse;
pub(crate) mod schedule;
pub(crate) mod support;
pub(crate) mod timeline;

pub(crate) use batch::{
    Answer, AuthChange, AuthChangeEntry, Batch, ConfigChange, JoinToken, TokenChange,
};
pub(crate) use history::{History, longest_down};
pub(crate) use parse::Unreadable;

use bytes::Bytes;
use nacre_maps::{AuthMap, ConfigMap, FsMap, MonMap, OsdMap};
use nacre_types::{Epoch, Feature, RequestId, fnv1a64};
use nacre_wire::messages::{CommandReply, LogLine};
use parse::Parsed;
use prost::Message as _;
use std::collections::{BTreeMap, VecDeque};

/// Lines of the cluster log that are kept, and as many of the audit: neither pushes the other out.
pub(crate) const LOG_LINES_MAX: usize = 10_000;
/// Whose lines are the audit: what administrators did.
pub(crate) const AUDIT: &str = "audit";
/// Answers that are kept for resends.
pub(crate) const ANSWERS_MAX: usize = 1_000;
/// Bytes of one kept answer; a longer one is kept without its bulk.
const ANSWER_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Debug)]
pub(crate) struct Service {
    /// Batches applied since the cluster was made.
    pub version: u64,
    /// Chained over all batches: equal here means equal in everything.
    pub hash: u64,
    /// Newest stamp of any batch.
    pub at_ms: u64,
    pub osdmap: OsdMap,
    pub history: History,
    pub monmap: MonMap,
    pub auth: AuthMap,
    pub config: ConfigMap,
    pub fsmap: FsMap,
    /// The cluster's first certificate authority. [`Service::authority`] is the present one.
    pub ca_key_pem: String,
    pub ca_cert_pem: String,
    /// Of machines that may join, by their id.
    pub tokens: BTreeMap<String, JoinToken>,
    pub support: support::Support,
    pub movement: movement::Movement,
    pub catalogue: catalogue::Catalogue,
    pub timeline: timeline::Timeline,
    log: VecDeque<LogLine>,
    audit: VecDeque<LogLine>,
    /// Number of the newest line of either.
    log_seq: u64,
    answers: BTreeMap<(String, RequestId), CommandReply>,
    answer_order: VecDeque<(String, RequestId)>,
}

impl Service {
    /// The state of a cluster without history.
    pub fn new(
        osdmap: OsdMap,
        monmap: MonMap,
        auth: AuthMap,
        ca_key_pem: String,
        ca_cert_pem: String,
    ) -> Service {
        Service {
            version: 0,
            hash: fnv1a64(osdmap.fsid().as_bytes()),
            at_ms: osdmap.modified_ms(),
            history: History::new(osdmap.clone()),
            osdmap,
            monmap,
            auth,
            config: ConfigMap::default(),
            // Whoever asks is told that there are no file systems: nobody has epoch 1 yet.
            fsmap: FsMap { epoch: Epoch(1), ..FsMap::default() },
            ca_key_pem,
            ca_cert_pem,
            tokens: BTreeMap::new(),
            support: support::Support::default(),
            movement: movement::Movement::default(),
            catalogue: catalogue::Catalogue::default(),
            timeline: timeline::Timeline::default(),
            log: VecDeque::new(),
            audit: VecDeque::new(),
            log_seq: 0,
            answers: BTreeMap::new(),
            answer_order: VecDeque::new(),
        }
    }

    /// The maps, the catalogue, the settings and the CA, without history, log, answers and tokens.
    pub fn essentials(&self) -> Service {
        let (key, cert) = (self.ca_key_pem.clone(), self.ca_cert_pem.clone());
        let maps =
            Service::new(self.osdmap.clone(), self.monmap.clone(), self.auth.clone(), key, cert);
        let (config, fsmap) = (self.config.clone(), self.fsmap.clone());
        let (version, hash, at_ms) = (self.version, self.hash, self.at_ms);
        let (catalogue, movement) = (self.catalogue.clone(), self.movement.essentials());
        let timeline = self.timeline.essentials();
        let support = self.support.essentials();
        Service {
            version,
            hash,
            at_ms,
            config,
            fsmap,
            catalogue,
            movement,
            timeline,
            support,
            ..maps
        }
    }

    /// Another state's essentials, with this one's logs, schedules and crash reports.
    pub fn with_essentials(&self, essentials: Service) -> Service {
        let Service { mut support, log, audit, log_seq, .. } = self.clone();
        support.jobs.clone_from(&essentials.support.jobs);
        support.keys.clone_from(&essentials.support.keys);
        Service { support, log, audit, log_seq, ..essentials }
    }

    /// The id of the cluster.
    pub fn fsid(&self) -> &str {
        self.osdmap.fsid()
    }

    /// The issue number of a certificate that is signed now; 0 at level 1. The certificate is handed
    /// out by a batch, so all that are signed after that batch have a higher number.
    pub fn issue_number(&self) -> u64 {
        if self.osdmap.has(Feature::IssueNumbers) { self.version + 1 } else { 0 }
    }

    /// What a change was answered before, if it is among the last `ANSWERS_MAX`.
    pub fn answer(&self, entity: &str, request: RequestId) -> Option<&CommandReply> {
        self.answers.get(&(entity.into(), request))
    }

    /// Applies one entry of the log. `None` if it was made for another state, by a leader that was
    /// deposed meanwhile. Then, as after an error, nothing changes.
    pub fn apply(&mut self, bytes: &[u8]) -> Result<Option<Batch>, Unreadable> {
        let Some(Parsed { batch, step, monmap, fsmap, auth }) = self.parse(bytes)? else {
            return Ok(None);
        };
        self.version += 1;
        self.hash = fnv1a64(&[&self.hash.to_le_bytes()[..], bytes].concat());
        self.at_ms = self.at_ms.max(batch.at_ms);
        if let Some((next, bytes)) = step {
            self.history.push(bytes, &next);
            self.osdmap = next;
        }
        if let Some(monmap) = monmap {
            self.monmap = monmap;
        }
        if let Some(fsmap) = fsmap {
            self.fsmap = fsmap;
        }
        if !auth.is_empty() {
            self.auth.epoch = self.auth.epoch.next();
            for ((entity, entry), change) in auth.into_iter().zip(&batch.auth) {
                match change.entry.as_ref().map(|entry| entry.first_issue) {
                    Some(0) => None,
                    Some(first) => self.auth.first_issues.insert(entity.clone(), first),
                    None => self.auth.first_issues.remove(&entity),
                };
                match entry {
                    Some(entry) => self.auth.entities.insert(entity, entry),
                    None => self.auth.entities.remove(&entity),
                };
            }
        }
        if !batch.config.is_empty() {
            self.config.epoch = self.config.epoch.next();
            for change in &batch.config {
                self.config.set(&change.who, &change.key, change.value.clone());
            }
        }
        for change in &batch.tokens {
            match &change.token {
                Some(token) => self.tokens.insert(change.id.clone(), token.clone()),
                None => self.tokens.remove(&change.id),
            };
        }
        for change in &batch.support {
            self.support.apply(change.clone());
        }
        for change in &batch.catalogue {
            self.catalogue.apply(change.clone());
        }
        batch.movement.iter().for_each(|change| self.movement.apply(change));
        for line in &batch.log {
            self.log_seq += 1;
            self.keep_line(LogLine { seq: self.log_seq, ..line.clone() });
        }
        for answer in &batch.answers {
            self.remember(answer);
        }
        self.advance_timeline(&batch);
        Ok(Some(batch))
    }

    fn keep_line(&mut self, line: LogLine) {
        let lines = if line.who == AUDIT { &mut self.audit } else { &mut self.log };
        lines.push_back(line);
        if lines.len() > LOG_LINES_MAX {
            lines.pop_front();
        }
    }

    /// Log and audit together, the newest line first.
    pub fn newest_lines(&self) -> impl Iterator<Item = &LogLine> {
        let (mut log, mut audit) =
            (self.log.iter().rev().peekable(), self.audit.iter().rev().peekable());
        std::iter::from_fn(move || match (log.peek(), audit.peek()) {
            (Some(line), Some(other)) if line.seq < other.seq => audit.next(),
            (Some(_), _) => log.next(),
            (None, _) => audit.next(),
        })
    }

    fn remember(&mut self, answer: &Answer) {
        let Some(reply) = &answer.reply else { return };
        if answer.request() == RequestId::default() {
            return;
        }
        let key = (answer.entity.clone(), answer.request());
        let mut reply = reply.clone();
        if reply.encoded_len() > ANSWER_BYTES_MAX {
            reply.output = Bytes::new();
            reply.json = String::new();
        }
        if self.answers.insert(key.clone(), reply).is_none() {
            self.answer_order.push_back(key);
        }
        while self.answer_order.len() > ANSWERS_MAX {
            if let Some(key) = self.answer_order.pop_front() {
                self.answers.remove(&key);
            }
        }
    }

    /// Panics where the parts of the state contradict each other or pass their bounds.
    pub fn check(&self) {
        assert_eq!(self.history.newest(), self.osdmap.epoch());
        assert_eq!(self.answers.len(), self.answer_order.len());
        assert!(self.log.len() <= LOG_LINES_MAX && self.audit.len() <= LOG_LINES_MAX);
        assert!(self.newest_lines().next().is_none_or(|line| line.seq == self.log_seq));
        assert!(self.newest_lines().is_sorted_by(|a, b| a.seq > b.seq));
        let ids: std::collections::BTreeSet<u64> =
            self.monmap.mons.values().map(|mon| mon.raft_id).collect();
        assert_eq!(ids.len(), self.monmap.mons.len(), "Raft numbers are unique");
        self.catalogue.check(&self.fsmap);
        for (id, fs) in &self.fsmap.file_systems {
            assert!(*id <= self.fsmap.last_id, "file system {id} has a number that was given");
            let is_there = fs.server.is_none() || self.fsmap.server_of(*id).is_some();
            assert!(is_there, "whoever serves '{}' is among the servers", fs.name);
        }
    }
}
