//! A server's whole work: it shows the monitors that it is there, and serves what they give to it.

use crate::budget::CacheBudget;
use crate::machine::Config;
use crate::metrics::Metrics;
use crate::report::Reporter;
use crate::serve::{Term, serve};
use crate::storage::Storage;
use crate::subvolume;
use futures_util::future::{AbortHandle, Abortable, LocalBoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use nacre_admin::fs_control::{Control, Controlled};
use nacre_admin::fs_tree::Tree;
use nacre_client::{Beacons, Cluster, Duty, ErrorCode, OpError};
use nacre_types::{Epoch, Instant};
use nacre_wire::messages::LogLevel;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// Pause before a file system that could not be loaded is tried again.
const LOAD_RETRY: Duration = Duration::from_secs(2);
/// After all its file systems have failed for this long, a server leaves them to a standby.
const STEP_DOWN_AFTER: Duration = Duration::from_secs(10);

/// Where a server writes what happens.
pub type Log = Rc<dyn Fn(LogLevel, &str)>;

/// Why a run of a server has ended.
#[derive(Debug)]
pub enum Ended {
    /// The monitors have shut it out: another has its file systems.
    ShutOut(OpError),
    /// It can serve none of its file systems, and why. A standby may be able to.
    Failed(String),
}

/// One file system that is being served.
struct Served {
    run: u64,
    speaks_until: Rc<Cell<Instant>>,
    work: AbortHandle,
}

/// The work on all trees. Only those that were woken are polled.
type Works = FuturesUnordered<Abortable<LocalBoxFuture<'static, ()>>>;

/// Works until the run is over. `told` hears of each beacon whether it was answered. Dropping it is
/// a crash, which loses nothing that was answered.
pub async fn attend(
    cluster: &Cluster,
    beacons: &Beacons,
    cache_bytes_max: usize,
    log: Log,
    told: impl FnMut(&Result<(), OpError>),
) -> Ended {
    attend_with_metrics(cluster, beacons, cache_bytes_max, log, Rc::default(), told).await
}

/// Like [`attend`], and keeps `metrics` current.
pub async fn attend_with_metrics(
    cluster: &Cluster,
    beacons: &Beacons,
    cache_bytes_max: usize,
    log: Log,
    metrics: Rc<Metrics>,
    mut told: impl FnMut(&Result<(), OpError>),
) -> Ended {
    let mut served: BTreeMap<u32, Served> = BTreeMap::new();
    let (mut works, cache) = (Works::new(), CacheBudget::new(cache_bytes_max));
    let reporter = Rc::new(Reporter::new(log, metrics));
    let mut reporting = Box::pin(reporter.run(cluster, beacons));
    let mut beat = Box::pin(beacons.beat());
    let epoch = || cluster.current_fsmap().map_or(Epoch::ZERO, |map| map.epoch);
    let mut changed = Box::pin(cluster.fsmap_after(epoch(), None));
    poll_fn(|cx| {
        loop {
            let mut looks = false;
            if let Poll::Ready(result) = beat.as_mut().poll(cx) {
                told(&result);
                match result {
                    Err(error) if error.code == ErrorCode::Fenced => {
                        return Poll::Ready(Ended::ShutOut(error));
                    }
                    _ => beat = Box::pin(beacons.beat()),
                }
                looks = true;
            }
            if changed.as_mut().poll(cx).is_ready() {
                changed = Box::pin(cluster.fsmap_after(epoch(), None));
                looks = true;
            }
            if !looks {
                break;
            }
            look(cluster, beacons, &cache, &reporter, &mut served, &works);
            if let Some(why) = reason_to_step_down(cluster, &reporter, &served) {
                return Poll::Ready(Ended::Failed(why));
            }
        }
        while let Poll::Ready(Some(_)) = works.poll_next_unpin(cx) {}
        let Poll::Pending = reporting.as_mut().poll(cx);
        Poll::Pending
    })
    .await
}

/// The cause may lie with this server: its version, or its caps. It steps down only if that
/// interrupts no file system that works.
fn reason_to_step_down(
    cluster: &Cluster,
    reporter: &Reporter,
    served: &BTreeMap<u32, Served>,
) -> Option<String> {
    let mut reason = None;
    for &fs in served.keys() {
        let failure = reporter.failure(fs);
        reason = Some(failure.filter(|(since, _)| cluster.now() >= *since + STEP_DOWN_AFTER)?.1);
    }
    let map = cluster.current_fsmap()?;
    // A damaged subvolume alone must not take down one standby after another.
    let has_file_system = map.without_subvolumes().any(|(id, _)| served.contains_key(&id));
    reason.filter(|_| has_file_system && map.standbys() > 0)
}

/// Begins what is new, ends what is over, and lets all others speak on.
fn look(
    cluster: &Cluster,
    beacons: &Beacons,
    cache: &Rc<CacheBudget>,
    reporter: &Rc<Reporter>,
    served: &mut BTreeMap<u32, Served>,
    works: &Works,
) {
    let duties = beacons.duties();
    let is_over = |&fs: &u32, served: &mut Served| {
        duties.binary_search_by_key(&(fs, served.run), |duty| (duty.fs, duty.run)).is_err()
    };
    for (fs, over) in served.extract_if(.., is_over) {
        over.work.abort();
        reporter.forget(fs);
    }
    for duty in duties {
        let until = duty.last_answered_beacon_sent_at + Duty::HOLDS;
        let served = served.entry(duty.fs).or_insert_with(|| {
            let speaks_until = Rc::new(Cell::new(until));
            let (cluster, until) = (cluster.clone(), speaks_until.clone());
            let mut hash_key = [0; 16];
            hash_key[..8].copy_from_slice(&cluster.random().to_le_bytes());
            hash_key[8..].copy_from_slice(&cluster.random().to_le_bytes());
            let config = Config {
                fs: duty.fs,
                run: duty.run,
                fenced_in: duty.fenced_in,
                hash_key,
                cache_bytes_max: cache.bytes_max(),
            };
            let map = cluster.current_fsmap();
            let name = map.and_then(|map| Some(map.file_systems.get(&duty.fs)?.name.clone()));
            let term = Term {
                name: name.unwrap_or_default(),
                config,
                speaks_until: until,
                cache: cache.clone(),
            };
            let (running, work) =
                abortable(keep_serving(cluster, term, reporter.clone()).boxed_local());
            works.push(running);
            Served { run: duty.run, speaks_until, work }
        });
        served.speaks_until.set(until);
    }
}

/// Serves one tree, until it is closed or purged. After a failure it reports why and tries again.
async fn keep_serving(cluster: Cluster, term: Term, reporter: Rc<Reporter>) {
    let fail = |why: &str| reporter.fail(term.config.fs, &term.name, cluster.now(), why);
    let close = loop {
        match open(&cluster, &term).await {
            Ok((tree, _, storage)) if tree.subvolume.as_ref().is_some_and(|one| one.purging) => {
                match subvolume::purge(&cluster, &storage, &term).await {
                    Ok(()) => return,
                    Err(error) => fail(&format!("its purge failed: {error}")),
                }
            }
            Ok((tree, control, storage)) => {
                let ended = match control.rewrite {
                    Some(work) => subvolume::rewrite(&cluster, &storage, &term, &tree, work)
                        .await
                        .map(|()| None),
                    None => serve(&cluster, &storage, &term, &tree, control.read_only, &reporter)
                        .await
                        .map(Some),
                };
                let why = match ended {
                    Ok(Some(close)) => break close,
                    Ok(None) => continue,
                    Err(why) => why,
                };
                fail(&why);
                if tree.subvolume.is_some() {
                    let wait =
                        subvolume::wait_after_failure(&cluster, &storage, &term, &why, LOAD_RETRY);
                    let Some(close) = wait.await else { continue };
                    break close;
                }
            }
            // The beacons report an outage of the monitors.
            Err(error) if matches!(error.code, ErrorCode::NoQuorum | ErrorCode::TimedOut) => {}
            Err(error) => fail(&error.to_string()),
        }
        cluster.sleep(LOAD_RETRY).await;
    };
    subvolume::commit(&cluster, &close).await;
}

async fn open(cluster: &Cluster, term: &Term) -> Result<(Tree, Control, Storage), OpError> {
    // What this server reads tells the OSDs of that epoch.
    cluster.wait_for_map(term.config.fenced_in).await?;
    let Controlled { tree, control, .. } =
        nacre_client::fs::subvolume::controlled_tree(cluster, term.config.fs).await?;
    cluster.wait_for_map(Epoch(tree.osdmap_epoch)).await?;
    let storage = Storage::open_tree(cluster, &tree).await?;
    Ok((tree, control, storage))
}
