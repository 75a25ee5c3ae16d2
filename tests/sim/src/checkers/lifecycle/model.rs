//! A model of S3's lifecycle rules. It reads the fields of a rule, and calls no product code.
//!
//! Between two listings of a key, its writer sends one request. The second listing must follow from
//! the first by that request and by expiries that the rules allow, in some order. Where several
//! orders fit, the model keeps the states of all.

use crate::workload::gateways::is_versioned;
use crate::workload::lifecycle::{BUCKETS, DAY_MS};
use bytes::Bytes;
use nacre_bucket::{Expiry, LifecycleRule};
use nacre_types::reached;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// OSDs' clocks drift by less between two ticks.
const SLACK_MS: u64 = 10;
/// The ID of a rule's delete marker that was removed again before a listing showed it.
const UNSEEN: u64 = 0;

/// A bucket's number, and a key in it.
type Key = (usize, Bytes);
/// The versions of a key, oldest first.
type State = Vec<Version>;

/// An object or a delete marker. Its times are exact or earlier than the true ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Version {
    pub id: u64,
    pub is_marker: bool,
    pub size: u64,
    pub written_ms: u64,
    /// When it last stopped being current.
    pub replaced_ms: u64,
    pub is_tagged: bool,
    pub is_held: bool,
    pub retained_ms: u64,
}

impl Version {
    /// An object without tags or lock.
    pub fn new(id: u64, size: u64, written_ms: u64) -> Version {
        Version { id, size, written_ms, ..Version::default() }
    }

    fn is_locked(&self, now_ms: u64) -> bool {
        self.is_held || now_ms + SLACK_MS < self.retained_ms
    }
}

/// A version as a listing shows it.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    pub id: u64,
    pub order: u64,
    pub written_ms: u64,
    /// It is a delete marker that a rule has added.
    pub is_by_rule: bool,
}

/// What a writer's request does. Versions are named by their IDs.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    Add(Version),
    Remove(u64),
    Tag(u64, bool),
    Hold(u64, bool),
    Retain(u64, u64),
}

struct Rules {
    rules: Vec<LifecycleRule>,
    /// When later rules were acknowledged. What was due by then may still expire afterwards.
    until_ms: u64,
}

struct Listed {
    states: BTreeSet<State>,
    began_ms: u64,
}

/// All rules that each bucket has had, and what each key may have.
#[derive(Default)]
pub struct Model {
    rules: [Vec<Rules>; BUCKETS],
    keys: BTreeMap<Key, Listed>,
}

impl Model {
    /// These rules may apply from now on.
    pub fn begin_rules(&mut self, bucket: usize, rules: Vec<LifecycleRule>) {
        self.rules[bucket].push(Rules { rules, until_ms: u64::MAX });
    }

    /// The last rules have replaced all earlier ones.
    pub fn end_rules(&mut self, bucket: usize, now_ms: u64) {
        for earlier in self.rules[bucket].iter_mut().rev().skip(1) {
            earlier.until_ms = earlier.until_ms.min(now_ms);
        }
    }

    /// The keys of a bucket that were ever listed.
    pub fn keys(&self, bucket: usize) -> Vec<Bytes> {
        self.keys.keys().filter(|key| key.0 == bucket).map(|key| key.1.clone()).collect()
    }

    /// Each rule for a key, with the latest time by which it can have been applied.
    fn rules_for(&self, bucket: usize, key: &[u8], now_ms: u64) -> Vec<(&LifecycleRule, u64)> {
        let all = self.rules[bucket].iter().flat_map(|set| {
            set.rules.iter().map(move |rule| (rule, set.until_ms.min(now_ms) + SLACK_MS))
        });
        all.filter(|(rule, _)| key.starts_with(&rule.prefix)).collect()
    }

    fn last_rules_for(&self, bucket: usize, key: &[u8]) -> Vec<&LifecycleRule> {
        let last = self.rules[bucket].last().into_iter().flat_map(|set| &set.rules);
        last.filter(|rule| key.starts_with(&rule.prefix)).collect()
    }

    /// Whether a rule allows the abort of an upload that was open during `open_ms`.
    pub fn may_abort(&self, bucket: usize, key: &[u8], open_ms: Range<u64>) -> bool {
        let rules = self.rules_for(bucket, key, open_ms.end);
        rules.iter().any(|(rule, at_ms)| has_aged(open_ms.start, rule.abort_days, *at_ms))
    }

    /// Whether the last rules abort old uploads of a key.
    pub fn must_abort(&self, bucket: usize, key: &[u8]) -> bool {
        self.last_rules_for(bucket, key).iter().any(|rule| rule.abort_days.is_some())
    }

    /// Judges a listing that ran during `listed_ms`. `change` is the request since the last one,
    /// and whether it certainly took effect.
    pub fn observe(
        &mut self,
        key: Key,
        change: Option<(Change, bool)>,
        seen: &[Seen],
        listed_ms: Range<u64>,
    ) -> Result<(), String> {
        let empty = || Listed { states: [State::new()].into(), began_ms: 0 };
        let before = self.keys.remove(&key).unwrap_or_else(empty);
        let step = Step {
            rules: self.rules_for(key.0, &key.1, listed_ms.end),
            is_versioned: is_versioned(key.0),
            seen,
            during_ms: before.began_ms..listed_ms.end,
        };
        let mut states = step.expire(before.states.clone());
        if let Some((change, is_certain)) = change {
            let changed = states.iter().filter_map(|state| step.apply(state.clone(), change));
            let changed = step.expire(changed.collect());
            states.retain(|_| !is_certain);
            states.extend(changed);
        }
        states.retain(|state| state.iter().map(|v| v.id).eq(seen.iter().map(|seen| seen.id)));
        if states.is_empty() {
            return Err(format!(
                "no rule leads from {:?} by {change:?} to {seen:?}, in {key:?} at {}; rules: {:?}",
                before.states,
                listed_ms.end,
                step.rules
                    .iter()
                    .filter(|(_, at_ms)| *at_ms >= before.began_ms)
                    .collect::<Vec<_>>()
            ));
        }
        self.keys.insert(key, Listed { states, began_ms: listed_ms.start });
        Ok(())
    }

    /// Fails if the last rules make an unlocked version of the key due.
    pub fn check_nothing_due(&self, key: &Key, now_ms: u64) -> Result<(), String> {
        let (rules, states) = (self.last_rules_for(key.0, &key.1), &self.keys[key].states);
        let has_due = |state: &State| {
            (0..state.len()).any(|at| {
                let is_kept = at + 1 < state.len() && state[at].is_locked(now_ms);
                !is_kept && rules.iter().any(|rule| is_due(rule, state, at, now_ms))
            })
        };
        if states.iter().all(has_due) {
            return Err(format!("{key:?} still has a version that is due: {states:?}; {rules:?}"));
        }
        Ok(())
    }
}

fn has_aged(from_ms: u64, days: Option<u32>, now_ms: u64) -> bool {
    days.is_some_and(|days| from_ms + u64::from(days) * DAY_MS <= now_ms)
}

/// Whether a rule for this key makes the version at that position due.
fn is_due(rule: &LifecycleRule, state: &State, at: usize, now_ms: u64) -> bool {
    let version = &state[at];
    let conditions = [
        (!rule.tags.is_empty()).then_some(version.is_tagged),
        rule.larger_than.map(|bound| version.size > bound),
        rule.smaller_than.map(|bound| version.size < bound),
    ];
    let is_selected = conditions.into_iter().flatten().all(|holds| holds && !version.is_marker);
    if !is_selected || version.written_ms > now_ms {
        return false;
    }
    let is_old = match rule.expiry {
        Some(Expiry::Days(days)) => has_aged(version.written_ms, Some(days), now_ms),
        Some(Expiry::Date(at_ms)) => at_ms <= now_ms,
        None => false,
    };
    match state[at + 1..].split_last() {
        None if version.is_marker => at == 0 && (is_old || rule.removes_lone_markers),
        None => is_old,
        Some((_current, newer)) => {
            newer.iter().filter(|newer| !newer.is_marker).count() >= rule.noncurrent_kept as usize
                && has_aged(version.replaced_ms, rule.noncurrent_days, now_ms)
        }
    }
}

/// The time between two listings of a key.
struct Step<'a> {
    rules: Vec<(&'a LifecycleRule, u64)>,
    is_versioned: bool,
    /// The second listing.
    seen: &'a [Seen],
    during_ms: Range<u64>,
}

impl Step<'_> {
    fn find(&self, id: u64) -> Option<&Seen> {
        self.seen.iter().find(|seen| seen.id == id)
    }

    /// `None` if the change needs a version that is gone.
    fn apply(&self, mut state: State, change: Change) -> Option<State> {
        let at = |id| state.iter().position(|version| version.id == id);
        match change {
            Change::Add(version) => return Some(self.add(state, version)),
            Change::Remove(id) => at(id).map(|at| state.remove(at)).map(drop)?,
            Change::Tag(id, is_on) => at(id).map(|at| state[at].is_tagged = is_on)?,
            Change::Hold(id, is_on) => at(id).map(|at| state[at].is_held = is_on)?,
            Change::Retain(id, until_ms) => at(id).map(|at| state[at].retained_ms = until_ms)?,
        }
        Some(state)
    }

    fn add(&self, mut state: State, version: Version) -> State {
        let written_ms = self.find(version.id).map_or(version.written_ms, |seen| seen.written_ms);
        match state.last_mut() {
            Some(current) if self.is_versioned => current.replaced_ms = written_ms,
            _ => state.clear(),
        }
        state.push(Version { written_ms, ..version });
        state
    }

    /// The states, and all that follow from them by expiries.
    fn expire(&self, mut states: BTreeSet<State>) -> BTreeSet<State> {
        let mut open: Vec<State> = states.iter().cloned().collect();
        while let Some(state) = open.pop() {
            for next in (0..state.len()).flat_map(|at| self.expire_one(&state, at)) {
                if states.insert(next.clone()) {
                    open.push(next);
                }
            }
        }
        states
    }

    fn expire_one(&self, state: &State, at: usize) -> Vec<State> {
        let (version, is_current) = (state[at], at + 1 == state.len());
        if !self.rules.iter().any(|(rule, at_ms)| is_due(rule, state, at, *at_ms)) {
            return Vec::new();
        }
        if is_current && self.is_versioned && !version.is_marker {
            let is_new = |seen: &&Seen| seen.is_by_rule && state.iter().all(|v| v.id != seen.id);
            let new: Vec<u64> = self.seen.iter().filter(is_new).map(|seen| seen.id).collect();
            if !new.is_empty() {
                reached("lifecycle: a current object expired");
            }
            let marker =
                |id| Version { is_marker: true, ..Version::new(id, 0, self.during_ms.start) };
            return new
                .into_iter()
                .chain([UNSEEN])
                .map(|id| self.add(state.clone(), marker(id)))
                .collect();
        }
        if version.is_locked(self.during_ms.end) {
            reached("lifecycle: a lock kept a version that was due");
            return Vec::new();
        }
        // A version that is still listed was not removed.
        if self.find(version.id).is_some() {
            return Vec::new();
        }
        if version.id != UNSEEN {
            reached(match (is_current, version.is_marker) {
                (true, true) => "lifecycle: a lone delete marker expired",
                (true, false) => "lifecycle: a current object expired",
                (false, _) => "lifecycle: a noncurrent version expired",
            });
        }
        vec![[&state[..at], &state[at + 1..]].concat()]
    }
}
