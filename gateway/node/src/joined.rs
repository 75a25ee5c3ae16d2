//! Work that takes as long as it takes, and callers who do not wait for ever.
//!
//! Of each key, a volume or a path, one work is under way at a time. Who asks for the same joins it
//! and gets its answer; who asks for something else has to wait for its end. Nobody is kept longer
//! than the registry's patience: then the answer is `Unavailable` and names the work, what it is at
//! and for how long, and the work goes on.

use crate::{Kind, Refusal};
use std::any::Any;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long any caller waits, so that the answer is there within 10 s.
const PATIENCE: Duration = Duration::from_secs(9);
/// How long the failure of a work that nobody waited for is kept for whoever asks again. The
/// kubelet pauses up to 122 s between attempts.
const UNHEARD_MAX: Duration = Duration::from_secs(5 * 60);

type Answer = Result<Arc<dyn Any + Send + Sync>, Refusal>;
type End = watch::Receiver<Option<Answer>>;

/// The works under way.
pub struct Joined {
    works: Arc<Mutex<HashMap<String, Work>>>,
    pub(crate) patience: Duration,
}

struct Work {
    what: String,
    since: Instant,
    step: Step,
    end: End,
    /// When it failed, if nobody has heard of that.
    unheard: Option<Instant>,
}

/// What a work is at, for those who wait for it.
#[derive(Clone, Default)]
pub struct Step(Arc<Mutex<String>>);

impl Step {
    /// Says what the work does from now on, in words for the refusal that an impatient caller gets.
    pub fn is(&self, step: impl Into<String>) {
        *lock(&self.0) = step.into();
    }
}

/// No code that can panic leaves anything half done under these locks.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for Joined {
    fn default() -> Joined {
        Joined::new(PATIENCE)
    }
}

impl Joined {
    /// A registry whose callers wait at most `patience` for an answer; the default is 9 s.
    pub fn new(patience: Duration) -> Joined {
        Joined { works: Arc::default(), patience }
    }

    /// Does a work, or joins the one under way. `what` reads well after "still", and names all that
    /// matters: two works of one key with the same words are the same work.
    pub async fn run<T, F>(
        &self,
        key: &str,
        what: &str,
        work: impl FnOnce(Step) -> F,
    ) -> Result<T, Refusal>
    where
        T: Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let deadline = Instant::now() + self.patience;
        let mut work = Some(work);
        loop {
            let (ours, mut end) = self.enter(key, what, &mut work);
            let Ok(ended) = timeout_at(deadline, end.wait_for(Option::is_some)).await else {
                return Err(self.still(key, what));
            };
            if !ours {
                continue;
            }
            let answer = ended.ok().and_then(|answer| answer.clone());
            let answer =
                answer.ok_or_else(|| Refusal::internal(what, "the process is ending"))??;
            let answer = answer.downcast_ref::<T>().cloned();
            return answer.ok_or_else(|| Refusal::internal(what, "two works have the same words"));
        }
    }

    /// The end to wait for, and whether it is the caller's own answer. Starts the work if none is
    /// under way.
    fn enter<T, F>(
        &self,
        key: &str,
        what: &str,
        work: &mut Option<impl FnOnce(Step) -> F>,
    ) -> (bool, End)
    where
        T: Send + Sync + 'static,
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let mut works = lock(&self.works);
        works.retain(|_, work| work.unheard.is_none_or(|at| at.elapsed() < UNHEARD_MAX));
        if let Some(there) = works.get(key) {
            let (ours, end) = (there.what == what, there.end.clone());
            if there.unheard.is_none() {
                return (ours, end);
            }
            works.remove(key);
            if ours {
                return (true, end);
            }
        }
        let (ending, end) = watch::channel(None);
        let Some(work) = work.take() else { return (true, end) };
        let (step, since) = (Step::default(), Instant::now());
        let going = tokio::spawn(work(step.clone()));
        let entry = Work { what: what.into(), since, step, end: end.clone(), unheard: None };
        works.insert(key.into(), entry);
        tokio::spawn(finish(going, key.into(), self.works.clone(), ending));
        (true, end)
    }

    fn still(&self, key: &str, wanted: &str) -> Refusal {
        let works = lock(&self.works);
        let Some(Work { what, since, step, .. }) = works.get(key) else {
            return Refusal::new(
                Kind::Unavailable,
                format!("{wanted} is still in progress: try again"),
            );
        };
        let (step, seconds) = (lock(&step.0), since.elapsed().as_secs());
        let step = if step.is_empty() { String::new() } else { format!(" ({step})") };
        let message =
            format!("still {what}{step}, for {seconds} s: it is still in progress, try again");
        Refusal::new(Kind::Unavailable, message)
    }
}

/// Hands a work's answer to all who wait, and keeps a failure that nobody hears.
async fn finish<T: Send + Sync + 'static>(
    going: tokio::task::JoinHandle<Result<T, Refusal>>,
    key: String,
    works: Arc<Mutex<HashMap<String, Work>>>,
    ending: watch::Sender<Option<Answer>>,
) {
    let answer: Answer = match going.await {
        Ok(answer) => answer.map(|answer| Arc::new(answer) as _),
        Err(error) => Err(Refusal::internal("a volume operation was interrupted", error)),
    };
    let mut works = lock(&works);
    // The registry itself has one receiver.
    let unheard = answer.is_err() && ending.receiver_count() <= 1;
    match works.get_mut(&key) {
        Some(work) if unheard => work.unheard = Some(Instant::now()),
        _ => drop(works.remove(&key)),
    }
    ending.send_replace(Some(answer));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::sync::Notify;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn whoever_asks_for_the_same_joins_the_work() {
        let (joined, started) = (Joined::default(), AtomicU32::new(0));
        let ask = || {
            joined.run("db", "mounting it", |_| {
                let number = started.fetch_add(1, Ordering::Relaxed);
                async move {
                    sleep(Duration::from_secs(3)).await;
                    Ok(number)
                }
            })
        };
        assert_eq!(tokio::join!(ask(), ask(), ask()), (Ok(0), Ok(0), Ok(0)));
        assert_eq!(ask().await, Ok(1), "a work that has ended is done anew");
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_asks_for_something_else_waits_its_turn() {
        let (joined, begun) = (Joined::default(), Instant::now());
        let ask = |what: &'static str| {
            joined.run("db", what, move |_| async move {
                sleep(Duration::from_secs(3)).await;
                Ok((what, begun.elapsed().as_secs()))
            })
        };
        let both = tokio::join!(ask("mounting it"), ask("unmounting it"));
        assert_eq!(both, (Ok(("mounting it", 3)), Ok(("unmounting it", 6))));
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_is_kept_longer_than_ten_seconds_and_the_work_goes_on() {
        let (joined, answers) = (Joined::default(), Arc::new(Notify::new()));
        let ask = |what: &'static str| {
            let answers = answers.clone();
            joined.run("db", what, |step| async move {
                step.is("the cluster does not answer");
                answers.notified().await;
                Ok(7)
            })
        };
        let begun = Instant::now();
        let (same, other) = tokio::join!(ask("mounting db"), ask("unmounting db"));
        assert!(begun.elapsed() <= Duration::from_secs(10));
        for refusal in [same.unwrap_err(), other.unwrap_err()] {
            assert_eq!(refusal.kind, Kind::Unavailable);
            let wanted = "still mounting db (the cluster does not answer), for 9 s";
            assert!(refusal.message.starts_with(wanted), "{refusal}");
        }
        answers.notify_one();
        assert_eq!(ask("mounting db").await, Ok(7));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_after_all_have_left_is_told_once_to_who_asks_again() {
        let joined = Joined::default();
        let ask = |what: &'static str, seconds| {
            joined.run::<(), _>("db", what, move |_| async move {
                sleep(Duration::from_secs(seconds)).await;
                Err(Refusal::new(Kind::Full, format!("after {seconds} s")))
            })
        };
        assert_eq!(ask("mounting db", 20).await.unwrap_err().kind, Kind::Unavailable);
        sleep(Duration::from_secs(11 + 122)).await;
        assert_eq!(ask("mounting db", 1).await.unwrap_err().message, "after 20 s");
        assert_eq!(ask("mounting db", 1).await.unwrap_err().message, "after 1 s");
        assert_eq!(ask("mounting db", 20).await.unwrap_err().kind, Kind::Unavailable);
        sleep(Duration::from_secs(400)).await;
        assert_eq!(ask("mounting db", 2).await.unwrap_err().message, "after 2 s", "too old");
    }

    #[tokio::test]
    async fn a_work_that_panics_does_not_block_its_volume() {
        let joined = Joined::default();
        let broken = joined.run::<(), _>("db", "mounting db", |_| async { panic!("on purpose") });
        assert_eq!(broken.await.unwrap_err().kind, Kind::Internal);
        assert_eq!(joined.run("db", "mounting db", |_| async { Ok(1) }).await, Ok(1));
    }
}
