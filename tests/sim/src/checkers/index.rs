//! Calls on one range of an index, for the same search as plain reads and writes. The range behaves
//! as a list of versions for each of its keys.

use super::history;
use super::linearizability::Recorded;
use nacre_index::testing::{Expected, Model};
use std::collections::BTreeSet;

/// A name in a listing, and the object behind it unless it is a common prefix.
pub type Names = Vec<(Vec<u8>, Option<u64>)>;

/// What a put asks of the object that is there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    Nothing,
    Absent,
    Is(u64),
}

/// One call on a range. Objects and markers are known by ids that no other write has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// `null`: without keeping versions.
    Put {
        key: &'static str,
        id: u64,
        condition: Condition,
        null: bool,
    },
    /// A marker that it makes has this id. `off`: as if the range had no versions.
    Delete {
        key: &'static str,
        id: u64,
        null: bool,
        off: bool,
    },
    DeleteVersion {
        key: &'static str,
        id: u64,
    },
    Get {
        key: &'static str,
    },
    List {
        prefix: &'static str,
        delimiter: &'static str,
    },
    /// All versions of all keys.
    Versions,
}

/// What the client was told of a call on a range. `Unknown`: it may have happened, or not.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub enum Answer {
    Stored,
    /// The condition did not hold.
    Refused,
    Deleted(Expected),
    Object(Option<u64>),
    Names(Names),
    Versions(Model),
    #[default]
    Unknown,
}

/// One call on a range in a history, with its times and its answer.
pub type Operation = history::Operation<Action, Answer>;

impl Recorded for Operation {
    type State = Model;

    fn is_relevant(&self) -> bool {
        let reads =
            matches!(self.action, Action::Get { .. } | Action::List { .. } | Action::Versions);
        self.answer != Answer::Unknown || !reads
    }

    fn writes(&self) -> Option<u64> {
        match self.action {
            Action::Put { id, .. } => Some(id),
            _ => None,
        }
    }

    /// Each key is a matter of its own.
    fn removes(&self) -> bool {
        false
    }

    fn observes(&self) -> bool {
        !matches!(self.answer, Answer::Unknown | Answer::Stored | Answer::Deleted(_))
            || self.answer == Answer::Deleted(Expected::NotFound)
    }

    fn shows(&self, seen: &mut BTreeSet<u64>) {
        match &self.answer {
            Answer::Object(id) => seen.extend(id),
            Answer::Names(names) => seen.extend(names.iter().filter_map(|(_, id)| *id)),
            Answer::Versions(model) => {
                seen.extend(model.keys.values().flatten().map(|entry| entry.id));
            }
            Answer::Stored => {
                if let Action::Put { condition: Condition::Is(id), .. } = self.action {
                    seen.insert(id);
                }
            }
            Answer::Deleted(Expected::Removed) => {
                if let Action::DeleteVersion { id, .. } = self.action {
                    seen.insert(id);
                }
            }
            Answer::Deleted(_) | Answer::Refused | Answer::Unknown => {}
        }
    }

    fn apply(&self, state: &Model) -> Option<Model> {
        let unknown = self.answer == Answer::Unknown;
        let deleted = |change: &dyn Fn(&mut Model) -> Expected| {
            let mut after = state.clone();
            let expected = change(&mut after);
            (unknown || self.answer == Answer::Deleted(expected)).then_some(after)
        };
        let same = |holds: bool| holds.then(|| state.clone());
        match &self.action {
            Action::Put { key, id, condition, null } => {
                let there = state.object(key.as_bytes()).map(|entry| entry.id);
                let holds = match condition {
                    Condition::Nothing => true,
                    Condition::Absent => there.is_none(),
                    Condition::Is(id) => there == Some(*id),
                };
                if !holds {
                    return same(unknown || self.answer == Answer::Refused);
                }
                let mut after = state.clone();
                after.put(key.as_bytes(), *id, *null);
                (unknown || self.answer == Answer::Stored).then_some(after)
            }
            Action::Delete { key, id, null, off } => {
                deleted(&|after| after.delete(key.as_bytes(), *id, *null, *off))
            }
            Action::DeleteVersion { key, id } => {
                deleted(&|after| after.delete_version(key.as_bytes(), *id))
            }
            Action::Get { key } => {
                let there = state.object(key.as_bytes()).map(|entry| entry.id);
                same(self.answer == Answer::Object(there))
            }
            Action::List { prefix, delimiter } => {
                let names = state.list(prefix.as_bytes(), delimiter.as_bytes());
                same(self.answer == Answer::Names(names))
            }
            Action::Versions => same(matches!(&self.answer, Answer::Versions(all) if all == state)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::linearizability::{Verdict, check};
    use nacre_types::Instant;

    fn op(at: u64, action: Action, answer: Answer) -> Operation {
        let (invoked, answered) = (Instant::from_millis(at), Instant::from_millis(at + 1));
        Operation { client: 0, invoked, answered, action, answer }
    }

    fn put(id: u64, condition: Condition) -> Action {
        Action::Put { key: "k", id, condition, null: true }
    }

    #[test]
    fn what_a_condition_let_through_or_held_up_is_judged() {
        let history = |second: Answer| {
            [
                op(0, put(1, Condition::Absent), Answer::Stored),
                op(2, put(2, Condition::Absent), second),
            ]
        };
        assert_eq!(check("x", &history(Answer::Refused)), Ok(Verdict::Linearizable));
        assert!(check("x", &history(Answer::Stored)).is_err(), "two that were the first");
        let refused = [
            op(0, put(1, Condition::Absent), Answer::Refused),
            op(2, Action::Get { key: "k" }, Answer::Object(Some(1))),
        ];
        assert!(check("x", &refused).is_err(), "refused, and yet it is there");
    }

    #[test]
    fn a_listing_is_of_one_moment() {
        let names = |names: &[(&str, u64)]| {
            let name = |(name, id): &(&str, u64)| (name.as_bytes().to_vec(), Some(*id));
            Answer::Names(names.iter().map(name).collect())
        };
        let put = |at, key, id| {
            let condition = Condition::Nothing;
            op(at, Action::Put { key, id, condition, null: true }, Answer::Stored)
        };
        let list = |answer| op(6, Action::List { prefix: "", delimiter: "" }, answer);
        let both = names(&[("a", 1), ("b", 2)]);
        let right = [put(0, "a", 1), put(2, "b", 2), list(both)];
        assert_eq!(check("x", &right), Ok(Verdict::Linearizable));
        let torn = [put(0, "a", 1), put(2, "b", 2), list(names(&[("b", 2)]))];
        assert!(check("x", &torn).is_err());
    }
}
