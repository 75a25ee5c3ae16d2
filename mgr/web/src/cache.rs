//! Cached replies from the cluster. Each is refreshed by at most one task at a time, and only
//! while a page asks for it.

use futures_util::FutureExt as _;
use nacre_client::{ErrorCode, OpError};
use std::any::Any;
use std::cell::RefCell;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// Beyond either, the least recently used entries are dropped.
const ENTRIES_MAX: usize = 96;
const BYTES_MAX: u64 = 32 << 20;
/// A value is stale this long after its refresh was due.
const STALE_AFTER: Duration = Duration::from_secs(9);
/// A refresh that took time `t` is followed by a pause of this many `t`, up to `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_secs(6);
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a page waits for data that it does not have. After that it shows a placeholder.
const WAIT_FOR_MISSING: Duration = Duration::from_secs(1);
/// How long a page waits for a refresh of data that it has.
const WAIT_FOR_REFRESH: Duration = Duration::from_millis(20);

/// A value, with the bytes that were received to get it.
pub type Fetched<T> = Result<(T, u64), OpError>;

/// What a page has of one reply.
pub struct Data<T> {
    pub value: Option<Rc<T>>,
    /// The value's age, if it is too old or its last refresh failed.
    pub stale: Option<Duration>,
    pub error: Option<OpError>,
}

impl<T> Data<T> {
    pub fn fresh(&self) -> Option<&T> {
        self.value.as_deref().filter(|_| self.stale.is_none())
    }
}

#[derive(Default)]
struct State {
    value: Option<(Instant, Rc<dyn Any>)>,
    bytes: u64,
    error: Option<OpError>,
    fetching_since: Option<Instant>,
    due: Option<Instant>,
}

impl State {
    fn data<T: 'static>(&self, period: Duration) -> Data<T> {
        let age = self.value.as_ref().map(|(at, _)| at.elapsed());
        Data {
            value: self.value.clone().and_then(|(_, value)| value.downcast().ok()),
            stale: age.filter(|age| self.error.is_some() || *age > period + STALE_AFTER),
            error: self.error.clone(),
        }
    }

    fn finish<T: 'static>(&mut self, result: Fetched<T>, period: Duration) {
        let now = Instant::now();
        let took = self.fetching_since.take().map_or(Duration::ZERO, |since| now - since);
        self.due = Some(now + period);
        match result {
            Ok((value, bytes)) => {
                self.due = Some(now + period.max((took * PAUSE_FACTOR).min(PAUSE_MAX)));
                self.value = Some((now, Rc::new(value)));
                (self.bytes, self.error) = (bytes, None);
            }
            Err(error) => {
                if matches!(error.code, ErrorCode::NotPermitted | ErrorCode::NotFound) {
                    self.value = None;
                }
                self.error = Some(error);
            }
        }
    }
}

/// Entries by key, with the time of their last use.
#[derive(Default)]
pub struct Cache(RefCell<HashMap<String, (Instant, watch::Sender<State>)>>);

impl Cache {
    /// Starts `fetch` if the entry is older than `period`. Waits count from `page_began`; without
    /// it, this returns at once.
    pub async fn get<T: 'static>(
        &self,
        key: String,
        period: Duration,
        page_began: Option<Instant>,
        fetch: impl Future<Output = Fetched<T>> + 'static,
    ) -> Data<T> {
        let Some(entry) = self.entry(key) else {
            let error = OpError::new(ErrorCode::Busy, "too many queries are in progress");
            return Data { value: None, stale: None, error: Some(error) };
        };
        let now = Instant::now();
        let is_due = entry.borrow().due.is_none_or(|due| now >= due);
        if is_due && entry.borrow().fetching_since.is_none() {
            entry.send_modify(|state| state.fetching_since = Some(now));
            tokio::task::spawn_local(refresh(entry.clone(), period, fetch));
        }
        let (data, since) = (entry.borrow().data::<T>(period), entry.borrow().fetching_since);
        if let Some((since, began)) = since.zip(page_began) {
            let is_missing = data.fresh().is_none() && data.error.is_none();
            let wait = if is_missing { WAIT_FOR_MISSING } else { WAIT_FOR_REFRESH };
            let _ = timeout_at(since.min(began) + wait, entry.subscribe().changed()).await;
        }
        entry.borrow().data(period)
    }

    fn entry(&self, key: String) -> Option<watch::Sender<State>> {
        let (now, mut entries) = (Instant::now(), self.0.borrow_mut());
        while (entries.len() >= ENTRIES_MAX && !entries.contains_key(&key))
            || entries.values().map(|(_, one)| one.borrow().bytes).sum::<u64>() > BYTES_MAX
        {
            let idle = entries.iter().filter(|(_, (_, one))| one.borrow().fetching_since.is_none());
            let oldest = idle.min_by_key(|(_, (used, _))| *used)?.0.clone();
            entries.remove(&oldest);
        }
        let (used, entry) = entries.entry(key).or_insert_with(|| (now, watch::Sender::default()));
        *used = now;
        Some(entry.clone())
    }

    pub fn drop_unused(&self, idle: Duration) {
        self.0.borrow_mut().retain(|_, (used, _)| used.elapsed() < idle);
    }

    /// After a change, so that the next page shows it.
    pub fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}

async fn refresh<T: 'static>(
    entry: watch::Sender<State>,
    period: Duration,
    fetch: impl Future<Output = Fetched<T>>,
) {
    let result = match timeout(FETCH_TIMEOUT, AssertUnwindSafe(fetch).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(OpError::new(ErrorCode::Internal, "the query panicked: see the log")),
        Err(_) => Err(OpError::new(ErrorCode::TimedOut, "the cluster did not reply within 60 s")),
    };
    entry.send_modify(|state| state.finish(result, period));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn many_viewers_cause_one_query() {
        let (cache, queries) = (Cache::default(), Rc::new(Cell::new(0)));
        let view = || {
            let queries = queries.clone();
            let fetch = async move { Ok((queries.replace(queries.get() + 1), 0)) };
            cache.get("status".into(), HOUR, Some(Instant::now()), fetch)
        };
        let views = async { futures_util::future::join_all((0..64).map(|_| view())).await };
        let seen = nacre_net::reactor::block_on(views).unwrap();
        assert_eq!((queries.get(), seen[0].fresh()), (1, Some(&0)));
    }

    #[test]
    fn large_values_push_out_old_ones() {
        let cache = Cache::default();
        for key in 0..10 {
            let entry = cache.entry(key.to_string()).unwrap();
            entry.send_modify(|state| state.finish(Ok(((), BYTES_MAX / 2)), HOUR));
        }
        assert_eq!(cache.0.borrow().len(), 3);
    }

    #[test]
    fn a_failure_makes_the_value_stale_and_a_refusal_hides_it() {
        let mut state = State::default();
        state.finish(Ok((7, 0)), HOUR);
        state.finish::<i32>(Err(OpError::new(ErrorCode::TimedOut, "no quorum")), HOUR);
        let data = state.data::<i32>(HOUR);
        assert_eq!((data.fresh(), data.value.as_deref()), (None, Some(&7)));
        state.finish::<i32>(Err(OpError::new(ErrorCode::NotPermitted, "revoked")), HOUR);
        assert_eq!(state.data::<i32>(HOUR).value, None);
    }
}
