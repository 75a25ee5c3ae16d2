//! Objects of an index: put and deleted under conditions, read and listed, with versions and
//! without, in ranges that several clients share.

use super::Worker;
use crate::checkers::index::{Action, Answer, Condition, Names};
use bytes::Bytes;
use nacre_client::{Object, Pool, Result};
use nacre_index::testing::{Entry, Expected, Model};
use nacre_index::{
    CreateRange, Delete, Deletion, Get, Item, List, Listing, Put, Reason, Refused, Target,
    Versioning,
};
use nacre_types::Rng;
use std::collections::BTreeMap;
use std::time::Duration;

/// Others do not put a key so often in that time that the range forgets a request.
const REMEMBERED: Duration = Duration::from_millis(100);
/// A range knows a request for 15 minutes by its OSD's wall clock. Two clocks that are off by less
/// than this cannot end that time early.
const SKEW_MS_MAX: u64 = 7 * 60_000;

/// What histories of ranges are called, as opposed to those of buckets.
pub const PREFIX: &str = "range-";

/// The keys that tasks use: few, so that they meet, and awkward for prefixes, delimiters and order.
pub const KEYS: [&str; 6] = ["a", "a/1", "a/2", "a\0", "b/\u{7f}", "\u{10ffff}"];

/// A task that makes calls on ranges that it shares with others; `ranges` says how many there are.
pub struct IndexTask {
    pub worker: Worker,
    pub ranges: u64,
    pub patience: Option<Duration>,
    /// What a key had when this task saw it last, so that some of its conditions hold.
    pub seen: BTreeMap<(u64, &'static str), u64>,
    /// Versions that may be deleted for good.
    pub old: BTreeMap<(u64, &'static str), Vec<u64>>,
    /// Orders of versions by their ids.
    pub orders: BTreeMap<u64, u64>,
}

/// In every second range each key keeps its newest version, and some requests are repeated, as by
/// an SDK that got no answer. In the others all versions of a key may go: nothing is left there
/// that could know a request again.
fn keeps_newest(range: u64) -> bool {
    range.is_multiple_of(2)
}

impl IndexTask {
    /// Makes random calls until time is up, each entered in the history. It creates a range before
    /// it first uses it.
    pub async fn run(mut self) {
        let Ok(pool) = self.worker.pool(self.patience).await else { return };
        let mut ready = Vec::new();
        while self.worker.is_on() {
            let range = self.worker.rng.below(self.ranges);
            let name = format!("{PREFIX}{range}");
            if !ready.contains(&range) {
                match pool.object(&name).index(CreateRange::default()).await {
                    Ok(Ok(_)) => ready.push(range),
                    _ => self.worker.pause(2.0).await,
                }
                continue;
            }
            self.act(&pool, range, &name).await;
            self.worker.pause(2.0).await;
        }
    }

    async fn act(&mut self, pool: &Pool, range: u64, name: &str) {
        let action = self.choose(range);
        let (object, now) = (pool.object(name), self.worker.clock.now());
        let number = self.worker.number;
        let invocation =
            self.worker.history.borrow_mut().invoke_index(number, name, now, action.clone());
        let mut answer = self.perform(&object, &action).await.unwrap_or_default();
        // Done a second time it would be refused: the object that it names is no more.
        let is_known = matches!(action, Action::Put { condition: Condition::Is(_), .. });
        if is_known && keeps_newest(range) && answer == Answer::Stored {
            let before = self.worker.clock.now();
            let again = self.perform(&object, &action).await.unwrap_or_default();
            let are_clocks_close = self.worker.history.borrow().osd_skew_ms_max.get() < SKEW_MS_MAX;
            if are_clocks_close && self.worker.clock.now().since(before) < REMEMBERED {
                answer = again;
            }
        }
        self.learn(range, &action, &answer);
        let now = self.worker.clock.now();
        self.worker.history.borrow_mut().answer_index(&invocation, now, answer);
    }

    fn choose(&mut self, range: u64) -> Action {
        let id = self.worker.history.borrow_mut().fresh_id();
        let rng: &mut Rng = &mut self.worker.rng;
        let key = *rng.pick(&KEYS).expect("keys");
        let off = !keeps_newest(range) && rng.chance(1, 2);
        let null = off || !keeps_newest(range) && rng.chance(1, 2);
        let seen = self.seen.get(&(range, key)).copied();
        match rng.below(100) {
            0..25 => Action::Get { key },
            25..35 => Action::List {
                prefix: rng.pick(&["", "", "a", "a/"]).expect("prefixes"),
                delimiter: rng.pick(&["", "/"]).expect("delimiters"),
            },
            35..42 => Action::Versions,
            42..52 => Action::Delete { key, id, null, off },
            52..75 => match self.old.get_mut(&(range, key)).and_then(Vec::pop) {
                Some(id) => Action::DeleteVersion { key, id },
                None => Action::Get { key },
            },
            _ => {
                let condition = match (rng.below(3), seen) {
                    (0, _) => Condition::Nothing,
                    (1, Some(id)) => Condition::Is(id),
                    _ => Condition::Absent,
                };
                Action::Put { key, id, condition, null }
            }
        }
    }

    fn learn(&mut self, range: u64, action: &Action, answer: &Answer) {
        match (action, answer) {
            (Action::Put { key, id, .. }, Answer::Stored)
            | (Action::Get { key }, Answer::Object(Some(id))) => {
                self.seen.insert((range, key), *id);
            }
            (_, Answer::Versions(model)) => {
                for key in KEYS {
                    let versions = model.keys.get(key.as_bytes()).into_iter().flatten();
                    let old = versions.skip(usize::from(keeps_newest(range))).map(|v| v.id);
                    self.old.insert((range, key), old.collect());
                }
            }
            _ => {}
        }
    }

    /// What the range said; an error if nobody knows.
    async fn perform(&mut self, object: &Object, action: &Action) -> Result<Answer> {
        Ok(match action {
            Action::Put { key, id, condition, null } => {
                let request = put(key, *id, *condition, *null);
                match object.index(request).await? {
                    Ok(stored) => {
                        self.orders.insert(*id, stored.order);
                        Answer::Stored
                    }
                    Err(refused) => refusal(refused, Answer::Refused),
                }
            }
            Action::Delete { key, id, null, off } => {
                let versioning = match (null, off) {
                    (_, true) => Versioning::Off,
                    (true, _) => Versioning::Suspended,
                    _ => Versioning::Enabled,
                };
                delete(object, target(key, None), versioning, *id).await?
            }
            Action::DeleteVersion { key, id } => {
                let order = self.orders.get(id).copied();
                delete(object, target(key, order), Versioning::Enabled, 0).await?
            }
            Action::Get { key } => {
                match object.index(Get { key: bytes(key), ..Get::default() }).await? {
                    Ok(got) if got.version.marker => Answer::Object(None),
                    Ok(got) if got.bytes != got.version.object.etag => Answer::Object(Some(0)),
                    Ok(got) => Answer::Object(Some(id_of(&got.bytes))),
                    Err(refused) => refusal(refused, Answer::Object(None)),
                }
            }
            Action::List { prefix, delimiter } => {
                let list = List { prefix: bytes(prefix), delimiter: bytes(delimiter), ..all() };
                match object.index(list).await? {
                    Ok(listed) => {
                        Answer::Names(listed.items.into_iter().map(name).collect::<Names>())
                    }
                    Err(refused) => refusal(refused, Answer::Unknown),
                }
            }
            Action::Versions => {
                match object.index(List { listing: Listing::Versions as i32, ..all() }).await? {
                    // Of half of them there is nothing to say.
                    Ok(listed) if listed.more => Answer::Unknown,
                    Ok(listed) => {
                        let mut model = Model::default();
                        for item in listed.items {
                            let entry = entry(&item);
                            self.orders.insert(entry.id, item.order);
                            model.keys.entry(item.name.to_vec()).or_default().push(entry);
                        }
                        Answer::Versions(model)
                    }
                    Err(refused) => refusal(refused, Answer::Unknown),
                }
            }
        })
    }
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn id_of(text: &[u8]) -> u64 {
    std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).unwrap_or(u64::MAX)
}

/// Anything but what was to be expected shows as an id that nobody has.
fn refusal(refused: Refused, expected: Answer) -> Answer {
    match Reason::try_from(refused.reason) {
        Ok(Reason::ConditionFailed | Reason::NotFound) => expected,
        _ => Answer::Object(Some(u64::MAX)),
    }
}

/// The id is content and ETag of the object.
fn put(key: &str, id: u64, condition: Condition, null: bool) -> Put {
    let etag = |id: u64| Bytes::from(id.to_string());
    let mut when = nacre_index::Condition::default();
    match condition {
        Condition::Nothing => {}
        Condition::Absent => when.if_none_match.push(bytes("*")),
        Condition::Is(id) => when.if_match.push(etag(id)),
    }
    let mut request = Put { key: bytes(key), bytes: etag(id), ..Put::default() };
    let versioning = if null { Versioning::Off } else { Versioning::Enabled };
    (request.versioning, request.condition) = (versioning as i32, Some(when));
    (request.object.size, request.object.etag) = (request.bytes.len() as u64, etag(id));
    request.invocation = etag(id);
    request
}

fn target(key: &str, version: Option<u64>) -> Target {
    Target { key: bytes(key), version, condition: None }
}

/// A marker that is made has its id as its owner.
async fn delete(
    object: &Object,
    target: Target,
    versioning: Versioning,
    id: u64,
) -> Result<Answer> {
    let (versioning, owner) = (versioning as i32, id.to_string());
    let delete = Delete { targets: vec![target], versioning, owner, ..Delete::default() };
    Ok(match object.index(delete).await? {
        Ok(deleted) => match deleted.outcomes.first().map(|outcome| Deletion::try_from(*outcome)) {
            Some(Ok(Deletion::NotFound)) => Answer::Deleted(Expected::NotFound),
            Some(Ok(Deletion::Removed)) => Answer::Deleted(Expected::Removed),
            Some(Ok(Deletion::RemovedMarker)) => Answer::Deleted(Expected::RemovedMarker),
            Some(Ok(Deletion::Marked)) => Answer::Deleted(Expected::Marked),
            _ => Answer::Object(Some(u64::MAX)),
        },
        Err(refused) => refusal(refused, Answer::Unknown),
    })
}

fn all() -> List {
    List { max: 1000, ..List::default() }
}

fn name(item: Item) -> (Vec<u8>, Option<u64>) {
    (item.name.to_vec(), (!item.prefix).then(|| id_of(&item.etag)))
}

pub(super) fn entry(item: &Item) -> Entry {
    let id = if item.marker { id_of(item.owner.as_bytes()) } else { id_of(&item.etag) };
    Entry { id, null: item.null, marker: item.marker }
}
