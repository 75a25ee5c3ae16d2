//! A PG splits before, with or after changes of its acting set, on OSDs that lag and lose power.
//!
//! The model follows one object that moves to the child. One client appends to it once, and may
//! resend that request at any time. Every epoch begins an interval. Peering and replication are
//! single steps, because [`crate::peering`] covers their parts.

use crate::{name, names};
use stateright::{Model, Property};

const OSDS: usize = 3;
const EPOCHS: usize = 4;
/// The primaries and acting sets that a map can choose from.
const PLACES: [(usize, u8); 4] = [(0, 0b011), (1, 0b010), (2, 0b110), (0, 0b001)];

/// The protocol's rules. Without any one of them, a property must fail.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A replica that has split takes no write of the parent's old interval.
    pub ends_interval: bool,
    /// The child inherits the past intervals.
    pub past: bool,
    /// The child inherits the dup table.
    pub dups: bool,
    /// The child inherits the lease promises.
    pub lease: bool,
    /// The child of a copy in backfill is in backfill.
    pub mark: bool,
    /// The child is stored before the parent.
    pub children_first: bool,
}

impl Rules {
    pub const ALL: Rules = Rules {
        ends_interval: true,
        past: true,
        dups: true,
        lease: true,
        mark: true,
        children_first: true,
    };
}

#[derive(Clone, Debug)]
pub struct Split {
    pub rules: Rules,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Map {
    primary: usize,
    acting: u8,
    is_split: bool,
}

/// An OSD's copy of the PG that has the object: the parent, and after the split the child.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Replica {
    log_head: u8,
    appends: u8,
    knows_request: bool,
    in_backfill: bool,
    started: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Osd {
    epoch: usize,
    replica: Option<Replica>,
    /// The first epoch that its past intervals cover.
    past_from: usize,
    promised_to: u8,
    is_active: bool,
    has_lease: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    maps: Vec<Map>,
    osds: [Osd; OSDS],
    is_acked: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Publish(Map),
    Learn(usize),
    /// The OSD learns of the split, loses power between its two records, and restarts.
    LearnAndCrash(usize),
    Peer {
        primary: usize,
        heard: u8,
    },
    BeginBackfill {
        primary: usize,
        target: usize,
    },
    Append(usize),
    ExpireLease(usize),
}

fn members(mask: u8) -> impl Iterator<Item = usize> + Clone {
    (0..OSDS).filter(move |osd| mask & 1 << osd != 0)
}

impl State {
    fn splits_after(&self, epoch: usize) -> bool {
        !self.maps[epoch].is_split && self.maps.get(epoch + 1).is_some_and(|map| map.is_split)
    }

    fn peer(&mut self, primary: usize, heard: u8) -> Option<()> {
        let Osd { epoch, past_from, .. } = self.osds[primary];
        let (acting, osds) = (self.maps[epoch].acting, self.osds);
        let replicas = members(heard).filter_map(|osd| Some((osd, osds[osd].replica?)));
        let (_, best) = replicas
            .filter(|(_, replica)| !replica.in_backfill)
            .max_by_key(|&(osd, replica)| (replica.started, replica.log_head, osd == primary))?;
        let mut holders = members(heard).flat_map(|osd| members(osds[osd].promised_to));
        let may_activate = acting & !heard == 0
            && members(heard).all(|osd| osds[osd].epoch == epoch)
            && (past_from.max(best.started)..epoch).all(|past| self.maps[past].acting & heard != 0)
            && holders.all(|holder| !osds[holder].has_lease);
        for osd in members(acting) {
            self.osds[osd].replica = Some(Replica { started: epoch, ..best });
            self.osds[osd].promised_to = 1 << primary;
        }
        (self.osds[primary].is_active, self.osds[primary].has_lease) = (true, true);
        may_activate.then_some(())
    }

    /// Whether an OSD that serves reads lacks the acknowledged append.
    fn is_behind(&self) -> bool {
        let lacks = |osd: &Osd| osd.replica.is_none_or(|replica| replica.appends == 0);
        self.is_acked && self.osds.iter().any(|osd| osd.has_lease && lacks(osd))
    }
}

impl Split {
    pub fn describe(action: &Action, s: &State) -> String {
        match *action {
            Action::Publish(Map { primary, acting, is_split }) => {
                let (epoch, pgs) = (s.maps.len() - 1, 1 + u8::from(is_split));
                format!("map {epoch}: pg_num {pgs}, {} leads {}", name(primary), names(acting))
            }
            Action::Learn(osd) => format!("{} learns map {}", name(osd), s.osds[osd].epoch),
            Action::LearnAndCrash(osd) => format!("{} loses power during the split", name(osd)),
            Action::Peer { primary, heard } => {
                format!("{} peers with {}", name(primary), names(heard))
            }
            Action::BeginBackfill { target, .. } => format!("backfill of {} begins", name(target)),
            Action::Append(osd) => format!("{} runs the append", name(osd)),
            Action::ExpireLease(osd) => format!("the lease of {} expires", name(osd)),
        }
    }

    fn learn(&self, s: &mut State, at: usize) {
        let splits = s.splits_after(s.osds[at].epoch);
        let osd = &mut s.osds[at];
        *osd = Osd { epoch: osd.epoch + 1, is_active: false, has_lease: false, ..*osd };
        let Some(child) = osd.replica.as_mut().filter(|_| splits) else { return };
        child.knows_request &= self.rules.dups;
        child.in_backfill &= self.rules.mark;
        if !self.rules.lease {
            osd.promised_to = 0;
        }
        if !self.rules.past {
            osd.past_from = osd.epoch;
        }
    }

    fn append(&self, s: &mut State, primary: usize) -> Option<()> {
        let epoch = s.osds[primary].epoch;
        s.osds[primary].replica.filter(|replica| !replica.knows_request)?;
        let parent_goes_on = !self.rules.ends_interval
            && s.splits_after(epoch)
            && s.maps[epoch].acting == s.maps[epoch + 1].acting;
        for at in members(s.maps[epoch].acting) {
            let osd = &mut s.osds[at];
            // The write lands in the parent's log, where the child never sees it.
            if parent_goes_on && osd.epoch == epoch + 1 {
                continue;
            }
            let replica = osd.replica.as_mut().filter(|_| osd.epoch == epoch)?;
            replica.log_head += 1;
            replica.appends += 1;
            replica.knows_request = true;
        }
        s.is_acked = true;
        Some(())
    }
}

impl Model for Split {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let (primary, acting) = PLACES[0];
        let member = Osd { replica: Some(Replica::default()), ..Osd::default() };
        let maps = vec![Map { primary, acting, is_split: false }];
        vec![State { maps, osds: [member, member, Osd::default()], is_acked: false }]
    }

    fn actions(&self, s: &State, actions: &mut Vec<Action>) {
        let newest = s.maps[s.maps.len() - 1];
        for (primary, acting) in PLACES.into_iter().filter(|_| s.maps.len() < EPOCHS) {
            let maps = [false, true].map(|is_split| Map { primary, acting, is_split });
            let follows = |map: &Map| *map != newest && (map.is_split || !newest.is_split);
            actions.extend(maps.into_iter().filter(follows).map(Action::Publish));
        }
        for (at, osd) in s.osds.iter().enumerate() {
            actions.extend((osd.epoch + 1 < s.maps.len()).then_some(Action::Learn(at)));
            actions.extend(s.splits_after(osd.epoch).then_some(Action::LearnAndCrash(at)));
            actions.extend(osd.has_lease.then_some(Action::ExpireLease(at)));
            if osd.is_active {
                actions.push(Action::Append(at));
                let is_empty = |&other: &usize| {
                    s.osds[other].replica.is_none() && s.osds[other].epoch == osd.epoch
                };
                let targets = (0..OSDS).filter(is_empty);
                actions.extend(targets.map(|target| Action::BeginBackfill { primary: at, target }));
            } else if s.maps[osd.epoch].primary == at {
                actions.extend((1..1 << OSDS).map(|heard| Action::Peer { primary: at, heard }));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut s = last.clone();
        match action {
            Action::Publish(map) => s.maps.push(map),
            Action::Learn(osd) => self.learn(&mut s, osd),
            Action::LearnAndCrash(osd) => {
                // An unsplit parent splits again at the restart. A split one has lost its child.
                self.learn(&mut s, osd);
                s.osds[osd].replica.take_if(|_| !self.rules.children_first);
            }
            Action::Peer { primary, heard } => s.peer(primary, heard)?,
            Action::BeginBackfill { primary, target } => {
                let source = s.osds[primary].replica?;
                s.osds[target].replica = Some(Replica { appends: 0, in_backfill: true, ..source });
            }
            Action::Append(primary) => self.append(&mut s, primary)?,
            Action::ExpireLease(osd) => s.osds[osd].has_lease = false,
        }
        Some(s)
    }

    fn properties(&self) -> Vec<Property<Split>> {
        vec![
            Property::always("reads see the acknowledged append", |_, s: &State| !s.is_behind()),
            Property::always("the append takes effect once", |_, s: &State| {
                s.osds.iter().filter_map(|osd| osd.replica).all(|replica| replica.appends <= 1)
            }),
            Property::sometimes("a new OSD serves the child", |_, s: &State| {
                s.is_acked && s.osds[2].has_lease && s.maps[s.osds[2].epoch].is_split
            }),
            Property::sometimes(
                "the parent and the child have active primaries",
                |_, s: &State| {
                    let leads = |is_split| {
                        s.osds
                            .iter()
                            .any(|osd| osd.is_active && s.maps[osd.epoch].is_split == is_split)
                    };
                    leads(false) && leads(true)
                },
            ),
        ]
    }
}
