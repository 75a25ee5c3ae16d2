//! Runs the steps of an operation atomically.
//!
//! Most operations are one request. A step that the OSD does not have, such as comparing an omap
//! value, reads the object first. The final request then asserts that the object's version has not
//! changed since, and the operation starts again if it has. Only that request changes anything.
//! The program's version numbers are the sequence numbers of the PG's log.

use super::Io;
use super::aio::Aio;
use super::calls::{Kind, on_object};
use super::steps::{Action, Op, Step};
use crate::connection::lock;
use crate::pointers::{Ptr, Text};
use bytes::Bytes;
use nacre_ceph::{Error, Result};
use nacre_client::{ErrorCode, Object, ObjectRequest, OpError, Response, if_found};
use nacre_types::EVersion;
use nacre_wire::op::KEYS_MAX;
use nacre_wire::transaction::DATA_BYTES_MAX;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// After this many conflicts with other clients, which takes about a minute, a call gives `EAGAIN`.
const CONFLICTS_MAX: u64 = 2400;
const BACKOFF_MS_MAX: u64 = 50;
/// A failed comparison of data returns this plus the position of the first difference, negated.
const MISMATCH: i32 = 4095;
/// These flags permit something, or ask for what Nacre always does: `BALANCE_READS` to `FULL_TRY`,
/// and `IGNORE_REDIRECT`.
const SATISFIED_FLAGS: i32 = 0x17f;

/// Runs one step as a call of its own.
pub fn single(io: Io, name: Text, aio: Option<Aio>, action: Action) -> Result<i32> {
    submit(io, name, aio, vec![Step { action, result: Ptr::NULL, may_fail: false }], None)
}

/// Runs a compound operation. As in Ceph, that leaves it empty.
pub fn compound(op: Op, io: Io, name: Text, aio: Option<Aio>, flags: i32) -> Result<i32> {
    if flags & !SATISFIED_FLAGS != 0 {
        return Err(Error::unsupported(format!("not supported: the operation flags {flags:#x}")));
    }
    let mut steps = std::mem::replace(&mut *lock(&*op.get()?), Ok(Vec::new()))?;
    let first_write = steps.iter().position(|step| step.action.is_write());
    // Ceph's comparisons see the object as it was before the operation.
    if let Some(at) = first_write {
        // But one that follows a `create` sees an empty object in place of a missing one.
        let creates = matches!(steps[at].action, Action::Create { .. });
        for step in &mut steps[at..] {
            if let Action::CompareOmap { is_created, .. } = &mut step.action {
                *is_created = creates;
            }
        }
        steps[at + usize::from(creates)..].sort_by_key(|step| !step.action.is_comparison());
        if creates {
            steps[at..]
                .sort_by_key(|step| !(step.action.is_comparison() && step.action.needs_lookup()));
        }
    }
    // Ceph returns 1 if the last step compares an xattr.
    let success = matches!(steps.last(), Some(Step { action: Action::CompareXattr(_), .. }));
    submit(io, name, aio, steps, Some(success.into()))
}

fn submit(
    io: Io,
    name: Text,
    aio: Option<Aio>,
    steps: Vec<Step>,
    success: Option<i32>,
) -> Result<i32> {
    let version = match aio {
        Some(aio) => aio.get()?.version.clone(),
        None => io.get()?.last_version.clone(),
    };
    let kind =
        if steps.iter().any(|step| step.action.is_write()) { Kind::Write } else { Kind::Read };
    on_object(io, name, aio, kind, async move |_, object| {
        run(&object, &steps, kind, &version).await.map(|count| success.unwrap_or(count))
    })
}

/// Waits for a random time after another client has changed the object.
pub async fn back_off(object: &Object, conflicts: &mut u64) -> Result<()> {
    *conflicts += 1;
    if *conflicts > CONFLICTS_MAX {
        return Err(Error::new(libc::EAGAIN, "other clients keep changing the object"));
    }
    let cluster = object.pool().cluster();
    cluster.sleep(Duration::from_millis(cluster.random() % BACKOFF_MS_MAX.min(*conflicts))).await;
    Ok(())
}

async fn run(object: &Object, steps: &[Step], kind: Kind, version: &AtomicU64) -> Result<i32> {
    let mut conflicts = 0;
    loop {
        let mut attempt =
            Attempt { object, steps: steps.iter().collect(), version: None, ends: Vec::new() };
        match attempt.run(kind).await {
            Err(Stop::Conflict) => back_off(object, &mut conflicts).await?,
            Err(Stop::Failed(failed, error)) => {
                for (at, step) in attempt.steps.iter().enumerate() {
                    let is_innocent =
                        step.action.is_comparison() && failed.is_some_and(|it| it != at);
                    step.result.offer(if is_innocent { 0 } else { -error.errno });
                }
                return Err(error);
            }
            Ok(None) => return Ok(0),
            Ok(Some(response)) => {
                version.store(response.version().seq, Relaxed);
                let mut count = Ok(0);
                for (step, end) in attempt.steps.iter().zip(attempt.ends) {
                    let delivered = step.action.deliver(&response, end - 1);
                    step.result.offer(delivered.as_ref().map_or_else(|error| -error.errno, |_| 0));
                    count = count.and(delivered);
                }
                return count;
            }
        }
    }
}

enum Stop {
    /// Nothing has taken effect, and the operation must start again.
    Conflict,
    /// It has the position of the step that failed, if the fault is one step's.
    Failed(Option<usize>, Error),
}

impl From<OpError> for Stop {
    fn from(error: OpError) -> Stop {
        Stop::Failed(None, errno_of(error))
    }
}

/// Outside a comparison, `Canceled` means that the snapshot was removed.
fn errno_of(error: OpError) -> Error {
    if error.code == ErrorCode::Canceled { libc::ENOENT.into() } else { error.into() }
}

type Attempted<T> = std::result::Result<T, Stop>;

struct Attempt<'a> {
    object: &'a Object,
    steps: Vec<&'a Step>,
    /// What the requests assert, if there are several. It is zero if the object does not exist.
    version: Option<EVersion>,
    /// For each step that is in the request, the request's length after it.
    ends: Vec<usize>,
}

impl Attempt<'_> {
    async fn run(&mut self, kind: Kind) -> Attempted<Option<Response>> {
        let mut start = ObjectRequest::new();
        if self.steps.iter().any(|step| step.may_fail || step.action.needs_lookup()) {
            let found = match self.object.run(ObjectRequest::new().stat()).await {
                found if kind == Kind::Write => if_found(found)?,
                found => Some(found?),
            };
            let version = found.map_or(EVersion::ZERO, |found| found.version());
            (start, self.version) = (start.assert_version(version), Some(version));
        }
        while !self.steps.is_empty() {
            match self.run_steps(start.clone(), kind).await {
                Err(Stop::Failed(Some(at), error)) if self.steps[at].may_fail => {
                    self.steps.remove(at).result.offer(-error.errno);
                }
                result => return result.map(Some),
            }
        }
        Ok(None)
    }

    async fn run_steps(&mut self, mut request: ObjectRequest, kind: Kind) -> Attempted<Response> {
        self.ends.clear();
        for at in 0..self.steps.len() {
            request = match &self.steps[at].action {
                Action::Create { exclusive } => request.create(*exclusive),
                Action::Change(own) | Action::CompareXattr(own) => request.then(own),
                Action::List(list) => request.then(&list.request),
                Action::SetOmap(pairs) => request.omap_set(pairs.clone()),
                Action::CompareData { offset, expected } => {
                    // Only a write takes a missing object for zeroes.
                    let request = if kind == Kind::Write { request } else { request.stat() };
                    request.compare(*offset, expected.clone())
                }
                Action::Read { offset, length: length @ ..=DATA_BYTES_MAX, .. } => {
                    request.read(*offset, *length as u64)
                }
                Action::Stat { .. } => request.stat(),
                Action::GetXattr { name, .. } => request.stat().get_xattr(name),
                Action::GetXattrs(_) => request.get_xattrs(),
                action => Box::pin(self.look_up(action, request)).await?,
            };
            self.ends.push(request.len());
        }
        self.send(request).await
    }

    /// Adds a step that has to read the object first. Before a comparison, the request has no
    /// writes yet, and is sent to see whether an earlier step fails.
    async fn look_up(&self, action: &Action, request: ObjectRequest) -> Attempted<ObjectRequest> {
        let failure = |error: Error| Stop::Failed(Some(self.ends.len()), error);
        match action {
            Action::AssertVersion(expected) => {
                let errno = match expected.cmp(&self.version.unwrap_or_default().seq) {
                    _ if *expected == 0 => libc::EINVAL,
                    Ordering::Less => libc::ERANGE,
                    Ordering::Greater => libc::EOVERFLOW,
                    Ordering::Equal => return Ok(request),
                };
                if !self.ends.is_empty() {
                    self.send(request).await?;
                }
                Err(failure(errno.into()))
            }
            Action::CompareOmap { key, order, value, is_created } => {
                let mut stored = Bytes::new();
                if !*is_created || self.version != Some(EVersion::ZERO) {
                    let response = self.send(request.clone().omap_get([key])).await?;
                    stored = response.pairs(request.len())?.0.pop().unwrap_or_default().1;
                }
                if stored.cmp(value) == *order {
                    Ok(request)
                } else {
                    Err(failure(libc::ECANCELED.into()))
                }
            }
            Action::RemoveOmapRange(range) => {
                let mut keys = if_found(keys_around(self.object, range).await)?.unwrap_or_default();
                for step in &self.steps {
                    if let Action::SetOmap(pairs) = &step.action {
                        keys.extend(pairs.iter().map(|(key, _)| key.clone()));
                    }
                }
                Ok(request.omap_remove(keys.iter().filter(|&key| range.contains(key))))
            }
            Action::Rollback(snap) => {
                Ok(request.then(&super::snapshots::rollback(self.object, *snap).await?))
            }
            Action::Read { offset, length, buffer, .. } => {
                for done in (0..*length).step_by(DATA_BYTES_MAX) {
                    let room = DATA_BYTES_MAX.min(length - done);
                    let data =
                        self.object.read(offset.saturating_add(done as u64), room as u64).await?;
                    if buffer.add(done).put(room, &data).map_err(failure)? < room as i32 {
                        break;
                    }
                }
                Ok(request.stat())
            }
            _ => unreachable!("the step is one request"),
        }
    }

    async fn send(&self, request: ObjectRequest) -> Attempted<Response> {
        let mut failed = None;
        let result = self.object.run_locating_failure(request, &mut failed).await;
        result.map_err(|error| self.explain(error, failed))
    }

    /// Finds the step that an operation of the request belongs to, and Ceph's number for its error.
    fn explain(&self, error: OpError, failed: Option<usize>) -> Stop {
        let Some(failed) = failed.filter(|&at| at > 0 || self.version.is_none()) else {
            // The reply to a resent write does not say which operation failed.
            let may_be_tolerated =
                matches!(error.code, ErrorCode::NotFound | ErrorCode::AlreadyExists)
                    && self.steps.iter().any(|step| step.may_fail);
            return if error.code == ErrorCode::Canceled || may_be_tolerated {
                Stop::Conflict
            } else {
                error.into()
            };
        };
        let at = self.ends.partition_point(|&end| end <= failed);
        // A step may begin by checking that the object exists.
        let is_main = self.ends.get(at) == Some(&(failed + 1));
        let error = match (&self.steps[at].action, error.code) {
            (Action::GetXattr { .. }, ErrorCode::NotFound) if is_main => libc::ENODATA.into(),
            (Action::CompareXattr(_), _) if is_main => error.into(),
            (Action::CompareData { offset, .. }, ErrorCode::Canceled) if is_main => {
                // The OSD reports the position only at the end of its message.
                let position =
                    error.message.rsplit(' ').next().and_then(|it| it.parse::<u64>().ok());
                (MISMATCH + position.unwrap_or(0).saturating_sub(*offset) as i32).into()
            }
            _ => errno_of(error),
        };
        Stop::Failed(Some(at), error)
    }
}

/// All omap keys in a range, and some others. It stops once one request could not remove them.
async fn keys_around(object: &Object, range: &Range<Bytes>) -> nacre_client::Result<Vec<Bytes>> {
    let mut keys = vec![range.start.clone()];
    while let Some(last) =
        keys.last().filter(|&last| *last < range.end && keys.len() <= KEYS_MAX + 1)
    {
        let (page, more) = object.omap_page(last, "", 1000).await?;
        keys.extend(page.iter().map(|(key, _)| Bytes::copy_from_slice(key)));
        if !more {
            break;
        }
    }
    keys.retain(|key| !key.is_empty());
    Ok(keys)
}
