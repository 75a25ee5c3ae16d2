//! An object of a clone that is made of its parent's, on three OSDs, some of which lack either:
//! when the first write to it may be done, who makes the object and who is brought it, and when the
//! parent's may go.
//!
//! Peering is reduced to what this leans on: a new acting set has a member of the last one, and all
//! know by the log which objects they miss. The clone's object counts as *whole* where it holds the
//! parent's bytes and the write, and as *bad* where it was made without them.

use crate::{name, names};
use stateright::{Model, Property};

const OSDS: usize = 3;

type Mask = u8;

/// The protocol's rules; a model without one of them must show somebody a bad object.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A write waits until all acting members have what the object is made of.
    pub awaited: bool,
    /// Who is brought up to date beside them and lacks it gets no data of the write, and notes that
    /// it misses the object.
    pub noted: bool,
    /// A primary that lacks the parent's object does not take it for absent when it reads.
    pub read_waits: bool,
    /// The parent's object goes only once the clone's exists by itself.
    pub settled_first: bool,
}

impl Rules {
    pub const ALL: Rules =
        Rules { awaited: true, noted: true, read_waits: true, settled_first: true };
}

#[derive(Clone, Debug)]
pub struct Inherit {
    pub rules: Rules,
    /// Acting sets there may be, one after the other.
    pub intervals: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Child {
    Absent,
    /// The log says that there is one.
    Missing,
    Whole,
    Bad,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct State {
    interval: u8,
    acting: Mask,
    /// Who has the parent's object.
    source: Mask,
    child: [Child; OSDS],
    /// Where the parent's object was trimmed: no log names it any more.
    trimmed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Map(Mask),
    /// Recovery brings the parent's object.
    BringSource(usize),
    /// Recovery brings the clone's.
    BringChild(usize),
    /// The first write to the clone's object, or what settles it.
    Write,
    Trim,
}

fn members(mask: Mask) -> impl Iterator<Item = usize> {
    (0..OSDS).filter(move |osd| mask & (1 << osd) != 0)
}

impl State {
    fn primary(&self) -> usize {
        self.acting.trailing_zeros() as usize
    }

    fn is_made(&self) -> bool {
        self.child.iter().any(|child| *child != Child::Absent)
    }
}

impl Inherit {
    /// What a read of the clone's object shows at the primary, unless it waits.
    fn shown(&self, s: &State) -> Option<Child> {
        match s.child[s.primary()] {
            Child::Missing => None,
            Child::Absent if s.source & (1 << s.primary()) != 0 => Some(Child::Whole),
            Child::Absent if self.rules.read_waits && !s.trimmed => None,
            // No parent's object is there: it reads as if there had never been one.
            Child::Absent => Some(Child::Bad),
            made => Some(made),
        }
    }

    pub fn describe(&self, action: &Action, s: &State) -> String {
        let text = match *action {
            Action::Map(acting) => format!("acting [{}]", names(acting)),
            Action::BringSource(osd) => format!("{} is brought the parent's object", name(osd)),
            Action::BringChild(osd) => format!("{} is brought the clone's object", name(osd)),
            Action::Write => "the clone's object is written".into(),
            Action::Trim => "the parent's object goes".into(),
        };
        format!("{text}: {:?}, parent's at [{}]", s.child, names(s.source))
    }
}

impl Model for Inherit {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        // Somebody has it, anybody else may have come with an empty disk.
        let sources = 1..1u8 << OSDS;
        let state = |(source, acting)| State {
            interval: 1,
            acting,
            source,
            child: [Child::Absent; OSDS],
            trimmed: false,
        };
        let all = sources.flat_map(|source| (1..1u8 << OSDS).map(move |acting| (source, acting)));
        all.filter(|(source, acting)| source & acting != 0).map(state).collect()
    }

    fn actions(&self, s: &State, actions: &mut Vec<Action>) {
        if s.interval < self.intervals {
            let next = (1..1u8 << OSDS).filter(|&acting| acting != s.acting);
            // Of the last acting set somebody has to be heard.
            actions.extend(next.filter(|acting| acting & s.acting != 0).map(Action::Map));
        }
        let from_somebody = |osd: usize, has: Mask| has & !(1 << osd) != 0;
        for osd in 0..OSDS {
            if !s.trimmed && s.source & (1 << osd) == 0 && from_somebody(osd, s.source) {
                actions.push(Action::BringSource(osd));
            }
            if s.child[osd] == Child::Missing {
                actions.push(Action::BringChild(osd));
            }
        }
        if !s.is_made() && !s.trimmed {
            let ready = s.acting & !s.source == 0 || !self.rules.awaited;
            // The primary itself says what the object is made of.
            if ready && s.source & (1 << s.primary()) != 0 {
                actions.push(Action::Write);
            }
        }
        if !s.trimmed && (s.is_made() || !self.rules.settled_first) {
            actions.push(Action::Trim);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut s = *last;
        match action {
            Action::Map(acting) => {
                s.interval += 1;
                s.acting = acting;
            }
            Action::BringSource(osd) => s.source |= 1 << osd,
            Action::BringChild(osd) => {
                let whole = members(s.acting).map(|one| s.child[one]);
                let sent =
                    whole.chain(s.child).find(|one| matches!(one, Child::Whole | Child::Bad));
                s.child[osd] = sent?;
            }
            Action::Write => {
                for osd in 0..OSDS {
                    let has = s.source & (1 << osd) != 0;
                    let acts = s.acting & (1 << osd) != 0;
                    s.child[osd] = match (has, acts) {
                        (true, _) => Child::Whole,
                        (false, false) if self.rules.noted => Child::Missing,
                        (false, _) => Child::Bad,
                    };
                }
            }
            Action::Trim => (s.trimmed, s.source) = (true, 0),
        }
        (s != *last).then_some(s)
    }

    fn properties(&self) -> Vec<Property<Inherit>> {
        vec![
            Property::always("nobody is shown a bad object", |m: &Inherit, s: &State| {
                m.shown(s) != Some(Child::Bad)
            }),
            Property::sometimes("it is made while somebody lacks the parent's", |_, s: &State| {
                s.child.contains(&Child::Missing) && !s.trimmed
            }),
            Property::sometimes("all have it, and the parent's is gone", |_, s: &State| {
                s.trimmed && s.child == [Child::Whole; OSDS]
            }),
        ]
    }
}
