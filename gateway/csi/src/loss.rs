//! Which machines are lost, by what was heard of them and when.
//!
//! ```text
//!   lease of the node daemon   kubelet        then
//!   holds                      whatever       nothing: volumes work
//!   over                       silent         the machine is lost
//!   over                       renews its own lost after 5 minutes: until then its volumes wait
//!   over for more machines than one, and more than a third of all, within a minute
//!                                             nobody: it is the watcher who is cut off, or all are
//! ```
//!
//! A machine that fell silent more than a minute before another one does not count when that one is
//! judged: machines that left long ago do not suspend failover for the rest.
//!
//! No clock and no cluster here: what was seen comes in, what follows comes out.

use std::collections::BTreeMap;
use std::time::Duration;

/// A kubelet renews its lease every 10 s. Somebody has to watch it for so long before it counts as
/// silent: the clocks of machines are not compared.
const KUBELET_SILENCE: Duration = Duration::from_secs(15);
/// Where there is no kubelet to hear, a daemon that starts again has so long to renew its lease.
const DAEMON_SILENCE: Duration = Duration::from_secs(10);
/// A machine that has only lost its storage gets so long to find it again.
const STORAGE_SILENCE: Duration = Duration::from_secs(5 * 60);
/// Machines that are lost within so long are lost together.
const TOGETHER: Duration = Duration::from_secs(60);
/// Leases of 30 s are renewed every 10 s: one that has no more left has missed a renewal.
const LATE: Duration = Duration::from_secs(15);

/// A machine, as somebody sees it now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sight {
    pub name: String,
    /// What is left of its node daemon's lease.
    pub lease_left: Duration,
    /// What its kubelet's lease says of the last renewal; `None` where there is none to ask.
    pub kubelet: Option<String>,
    /// It was found to be lost, and has not come back since.
    pub lost: bool,
}

impl Sight {
    /// Whether it matters what its kubelet does.
    pub fn is_late(&self) -> bool {
        !self.lost && self.lease_left < LATE
    }
}

/// What follows from a look.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// Machines that are lost from now on.
    pub lost: Vec<String>,
    /// Machines that would be, were they not too many at once.
    pub spared: Vec<String>,
}

impl Verdict {
    /// Counts the spared machines as lost if all of one zone are silent, and no others. Zones are
    /// meant to fail alone, whatever share of the machines they have. `zones` is by machine.
    pub fn fail_zone_over(&mut self, seen: &[Sight], zones: &BTreeMap<String, String>) {
        let Some(zone) = self.spared.first().and_then(|name| zones.get(name)) else { return };
        let mut present = seen.iter().filter(|one| !one.lost);
        let fits = |one: &Sight| one.is_late() == (zones.get(&one.name) == Some(zone));
        if present.clone().any(|one| !one.is_late()) && present.all(fits) {
            self.lost.append(&mut self.spared);
        }
    }
}

/// What was seen so far.
#[derive(Debug, Default)]
pub struct Losses {
    machines: BTreeMap<String, Memory>,
}

#[derive(Debug, Default)]
struct Memory {
    /// Since when its daemon's lease is over.
    silent_since: Option<Duration>,
    /// The kubelet's last renewal, and when it was first seen.
    kubelet: Option<(String, Duration)>,
    lost_since: Option<Duration>,
    /// When it became late, while it is.
    onset: Option<Onset>,
}

#[derive(Clone, Copy, Debug)]
enum Onset {
    /// Before this watcher started, see [`Losses::remember_spared`].
    Earlier,
    At(Duration),
}

impl Onset {
    fn is_long_before(self, other: Onset) -> bool {
        match (self, other) {
            (_, Onset::Earlier) => false,
            (Onset::Earlier, Onset::At(_)) => true,
            (Onset::At(own), Onset::At(other)) => other.saturating_sub(own) > TOGETHER,
        }
    }
}

impl Losses {
    /// Notes that a previous watcher has spared a machine, so its silence is not a recent one. Has
    /// no effect on a machine that this watcher has already seen.
    pub fn remember_spared(&mut self, name: &str) {
        let earlier = || Memory { onset: Some(Onset::Earlier), ..Memory::default() };
        self.machines.entry(name.into()).or_insert_with(earlier);
    }

    /// Judges all machines that there are. `now` is any clock that never goes back.
    pub fn look(&mut self, now: Duration, seen: &[Sight]) -> Verdict {
        self.machines.retain(|name, _| seen.iter().any(|one| one.name == *name));
        let (mut gone, mut together, mut all) = (Vec::new(), 0, 0);
        for one in seen {
            let memory = self.machines.entry(one.name.clone()).or_default();
            memory.see(now, one);
            let is_gone = !one.lost && memory.is_gone(now);
            let lately = memory.lost_since.is_some_and(|since| now - since < TOGETHER);
            all += usize::from(!one.lost || lately);
            together += usize::from(one.is_late() || lately);
            if is_gone {
                gone.push(one.name.clone());
            }
        }
        let onsets: Vec<Onset> = self.machines.values().filter_map(|one| one.onset).collect();
        let (spared, lost) = gone.into_iter().partition(|name: &String| {
            let own = self.machines[name].onset.unwrap_or(Onset::At(now));
            let old = onsets.iter().filter(|other| other.is_long_before(own)).count();
            together - old > 1 && (together - old) * 3 > all - old
        });
        Verdict { lost, spared }
    }
}

impl Memory {
    fn see(&mut self, now: Duration, one: &Sight) {
        match one.lease_left.is_zero() {
            true => _ = self.silent_since.get_or_insert(now),
            false => self.silent_since = None,
        }
        match &one.kubelet {
            Some(said) if self.kubelet.as_ref().is_none_or(|(before, _)| before != said) => {
                self.kubelet = Some((said.clone(), now));
            }
            Some(_) => {}
            None => self.kubelet = None,
        }
        match one.is_late() {
            true => _ = self.onset.get_or_insert(Onset::At(now)),
            false => self.onset = None,
        }
        match one.lost {
            true => _ = self.lost_since.get_or_insert(now),
            false => self.lost_since = None,
        }
    }

    fn is_gone(&self, now: Duration) -> bool {
        let Some(silent) = self.silent_since.map(|since| now - since) else { return false };
        match &self.kubelet {
            Some((_, since)) => now - *since >= KUBELET_SILENCE || silent >= STORAGE_SILENCE,
            None => silent >= DAEMON_SILENCE,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Machines whose daemon and kubelet fall silent, each at its second.
    struct Machines {
        losses: Losses,
        /// Name, last second of the daemon, last second of the kubelet.
        ends: Vec<(&'static str, u64, u64)>,
        has_kubelets: bool,
        lost: Vec<(&'static str, u64)>,
        spared: bool,
    }

    const NEVER: u64 = u64::MAX;

    impl Machines {
        fn run(ends: &[(&'static str, u64, u64)], has_kubelets: bool, seconds: u64) -> Machines {
            let (losses, ends) = (Losses::default(), ends.to_vec());
            let mut all = Machines { losses, ends, has_kubelets, lost: Vec::new(), spared: false };
            (0..seconds).step_by(2).for_each(|second| all.look(second));
            all
        }

        fn look(&mut self, second: u64) {
            // Both renew every 10 s.
            let renewed = |end: u64| second.min(end) / 10 * 10;
            let sight = |&(name, daemon, kubelet): &(&'static str, u64, u64)| Sight {
                name: name.into(),
                lease_left: Duration::from_secs((renewed(daemon) + 30).saturating_sub(second)),
                kubelet: self.has_kubelets.then(|| renewed(kubelet).to_string()),
                lost: self.lost.iter().any(|(lost, _)| *lost == name),
            };
            let seen: Vec<Sight> = self.ends.iter().map(sight).collect();
            let verdict = self.losses.look(Duration::from_secs(second), &seen);
            self.spared |= !verdict.spared.is_empty();
            for (name, ..) in &self.ends {
                if verdict.lost.iter().any(|lost| lost == name) {
                    self.lost.push((name, second));
                }
            }
        }
    }

    #[test]
    fn a_dead_machine_is_lost_when_its_lease_ends() {
        let all = Machines::run(&[("a", 100, 100), ("b", NEVER, NEVER)], true, 1000);
        assert_eq!((all.lost, all.spared), (vec![("a", 130)], false));
        // Nobody hears a kubelet: a little later.
        let all = Machines::run(&[("a", 100, 100), ("b", NEVER, NEVER)], false, 1000);
        assert_eq!(all.lost, [("a", 140)]);
    }

    #[test]
    fn a_machine_that_lost_only_one_of_both_keeps_its_volumes() {
        let all = Machines::run(&[("a", NEVER, 100), ("b", NEVER, NEVER)], true, 1000);
        assert_eq!(all.lost, [], "the kubelet starts again: that costs nobody a database");
        let all = Machines::run(&[("a", 100, NEVER), ("b", NEVER, NEVER)], true, 1000);
        assert_eq!(all.lost, [("a", 430)], "without storage it is of no use for ever");
    }

    #[test]
    fn many_at_once_are_spared() {
        let all =
            Machines::run(&[("a", 100, 100), ("b", 105, 105), ("c", NEVER, NEVER)], true, 1000);
        assert_eq!((all.lost, all.spared), (vec![], true));
        let others = [("c", NEVER, NEVER), ("d", NEVER, NEVER), ("e", NEVER, NEVER)];
        let all = Machines::run(&[&[("a", 100, 100)][..], &others].concat(), true, 1000);
        assert_eq!(all.lost, [("a", 130)]);
        // One after the other is no cut: each is judged alone.
        let all =
            Machines::run(&[("a", 100, 100), ("b", 300, 300), ("c", NEVER, NEVER)], true, 1000);
        assert_eq!(all.lost, [("a", 130), ("b", 330)]);
        // Two of six are a third, and no more.
        let ends = [&[("a", 100, 100), ("b", 101, 101), ("f", NEVER, NEVER)][..], &others].concat();
        assert_eq!(Machines::run(&ends, true, 1000).lost, [("a", 130), ("b", 130)]);
    }

    #[test]
    fn a_whole_zone_fails_over_whatever_its_size() {
        let lost = |zones: [&str; 3], seconds: [u64; 3]| {
            let names = ["a", "b", "c"].map(String::from);
            let sight = |(name, seconds): (&String, u64)| Sight {
                name: name.clone(),
                lease_left: Duration::from_secs(seconds),
                kubelet: None,
                lost: false,
            };
            let seen = Vec::from_iter(names.iter().zip(seconds).map(sight));
            let mut verdict = Verdict { lost: Vec::new(), spared: names[..2].into() };
            verdict.fail_zone_over(&seen, &names.into_iter().zip(zones.map(Into::into)).collect());
            verdict.lost.len()
        };
        assert_eq!(lost(["x", "x", "y"], [0, 0, 30]), 2);
        assert_eq!(lost(["x", "y", "z"], [0, 0, 30]), 0, "two zones");
        assert_eq!(lost(["x", "x", "x"], [0, 0, 30]), 0, "part of a zone");
        assert_eq!(lost(["x", "x", "x"], [0, 0, 0]), 0, "everything");
    }

    #[test]
    fn machines_that_left_long_ago_do_not_suspend_failover() {
        let left = [("a", 100, 100), ("b", 100, 100), ("d", NEVER, NEVER), ("e", NEVER, NEVER)];
        let all = Machines::run(&[&left[..], &[("c", 250, 250)]].concat(), true, 1000);
        assert_eq!((all.lost, all.spared), (vec![("c", 280)], true));
        // Nor do they dilute the next group: two of the four that remain are too many.
        let group = [("c", 250, 250), ("f", 250, 250), ("g", 100, 100)];
        assert_eq!(Machines::run(&[&left[..], &group].concat(), true, 1000).lost, []);
    }

    #[test]
    fn a_new_watcher_tells_old_silences_from_recent_ones() {
        let sight = |name: &str, seconds: u64| Sight {
            name: name.into(),
            lease_left: Duration::from_secs(seconds),
            kubelet: None,
            lost: false,
        };
        let seen = [sight("a", 0), sight("b", 0), sight("c", 0), sight("d", 30), sight("e", 30)];
        let mut losses = Losses::default();
        losses.remember_spared("a");
        losses.remember_spared("b");
        losses.look(Duration::ZERO, &seen);
        let verdict = losses.look(DAEMON_SILENCE, &seen);
        assert_eq!(verdict.lost, ["c"]);
        assert_eq!(verdict.spared, ["a", "b"]);
    }

    #[test]
    fn whoever_begins_to_watch_believes_no_silence_before_it_has_heard_it() {
        let mut losses = Losses::default();
        let dead = Sight {
            name: "a".into(),
            lease_left: Duration::ZERO,
            kubelet: Some("long ago".into()),
            lost: false,
        };
        let at = |second| Duration::from_secs(second);
        assert_eq!(losses.look(at(0), std::slice::from_ref(&dead)), Verdict::default());
        assert_eq!(losses.look(at(14), std::slice::from_ref(&dead)), Verdict::default());
        assert_eq!(losses.look(at(15), &[dead]).lost, ["a"]);
    }
}
