//! Crash reports, mutes, schedules and jobs as a draft leaves them.

use super::Draft;
use crate::service::job::{StoredJob, StoredRemote};
use crate::service::schedule::StoredSchedule;
use crate::service::support::{Effect, StoredCrash, StoredMute, SupportChange};
use nacre_types::Feature;
use std::collections::{BTreeMap, BTreeSet};

impl Draft<'_> {
    /// The caller has checked the level.
    pub fn change_support(&mut self, key: &str, effect: Effect) {
        assert!(self.has(Feature::CrashReports), "older monitors would drop the change");
        self.support.push(SupportChange { key: key.into(), effect: Some(effect) });
    }

    /// The reports by ID, each with whether it is archived.
    pub fn crashes(&self) -> BTreeMap<&str, (&StoredCrash, bool)> {
        let stored = self.state.support.crashes.iter();
        let mut crashes: BTreeMap<_, _> =
            stored.map(|(id, crash)| (id.as_str(), (crash, crash.archived))).collect();
        for SupportChange { key, effect } in &self.support {
            match effect {
                Some(Effect::AddCrash(crash)) => {
                    crashes.insert(key, (crash, false));
                }
                Some(Effect::ArchiveCrash(())) => {
                    crashes.entry(key).and_modify(|(_, archived)| *archived = true);
                }
                Some(Effect::RemoveCrash(())) => {
                    crashes.remove(key.as_str());
                }
                _ => {}
            }
        }
        crashes
    }

    pub fn mute(&self, code: &str) -> Option<&StoredMute> {
        let mut changes = self.support.iter().rev().filter(|change| change.key == code);
        let changed = changes.find_map(|change| match &change.effect {
            Some(Effect::Mute(mute)) => Some(Some(mute)),
            Some(Effect::Unmute(())) => Some(None),
            _ => None,
        });
        changed.unwrap_or_else(|| self.state.support.mutes.get(code))
    }

    pub fn schedule(&self, target: &str) -> Option<&StoredSchedule> {
        let last = self.support.iter().rev().filter(|change| change.key == target);
        let mut last = last.filter_map(|change| match &change.effect {
            Some(Effect::SetSchedule(schedule)) => Some(Some(schedule)),
            Some(Effect::RemoveSchedule(())) => Some(None),
            _ => None,
        });
        last.next().unwrap_or_else(|| self.state.support.schedules.get(target))
    }

    pub fn jobs(&self) -> BTreeMap<&String, &StoredJob> {
        let mut all: BTreeMap<_, _> = self.state.support.jobs.iter().collect();
        for SupportChange { key, effect } in &self.support {
            match effect {
                Some(Effect::SetJob(job)) => all.insert(key, job),
                Some(Effect::RemoveJob(())) => all.remove(key),
                _ => None,
            };
        }
        all
    }

    pub fn remotes(&self) -> BTreeMap<&String, &StoredRemote> {
        let mut all: BTreeMap<_, _> = self.state.support.remotes.iter().collect();
        for SupportChange { key, effect } in &self.support {
            match effect {
                Some(Effect::SetRemote(remote)) => all.insert(key, remote),
                Some(Effect::RemoveRemote(())) => all.remove(key),
                _ => None,
            };
        }
        all
    }

    /// Like `Service::key`.
    pub fn key(&self, name: &str) -> &str {
        let mut changes = self.support.iter().rev().filter(|change| change.key == name);
        let changed = changes.find_map(|change| match &change.effect {
            Some(Effect::SetKey(value)) => Some(value.as_str()),
            Some(Effect::RemoveKey(())) => Some(""),
            _ => None,
        });
        changed.unwrap_or_else(|| self.state.key(name))
    }

    /// An empty value removes the record.
    pub fn set_key(&mut self, name: &str, value: &str) {
        let effect =
            if value.is_empty() { Effect::RemoveKey(()) } else { Effect::SetKey(value.into()) };
        self.change_support(name, effect);
    }

    /// Has the monmap sent to all subscribers again, because the CAs travel with it.
    pub fn republish_monmap(&mut self) {
        let monmap = self.monmap.get_or_insert_with(|| self.state.monmap.clone());
        monmap.epoch = self.state.monmap.epoch.next();
    }

    pub fn schedule_count(&self) -> usize {
        let changed = self.support.iter().map(|change| &change.key);
        let keys: BTreeSet<&String> = self.state.support.schedules.keys().chain(changed).collect();
        keys.into_iter().filter(|key| self.schedule(key).is_some()).count()
    }
}
