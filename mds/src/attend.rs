//! A server's whole work: it shows the monitors that it is there, and serves what they give to it.

use crate::machine::Config;
use crate::serve::{Term, serve};
use crate::storage::Storage;
use nacre_client::{Beacons, Cluster, Duty, ErrorCode, OpError};
use nacre_types::{Epoch, Instant};
use nacre_wire::messages::LogLevel;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

/// Where a server writes what happens.
pub type Log = Rc<dyn Fn(LogLevel, &str)>;

/// Why a run of a server has ended.
#[derive(Debug)]
pub enum Ended {
    /// The monitors have shut it out: another has its file systems.
    ShutOut(OpError),
    /// A file system cannot be served, and why.
    Failed(String),
}

/// One file system that is being served.
struct Served {
    run: u64,
    speaks_until: Rc<Cell<Instant>>,
    work: Pin<Box<dyn Future<Output = String>>>,
}

/// Works until the run is over. `told` hears of each beacon whether it was answered. Dropping it is
/// a crash, which loses nothing that was answered.
pub async fn attend(
    cluster: &Cluster,
    beacons: &Beacons,
    cache_bytes_max: usize,
    log: Log,
    mut told: impl FnMut(&Result<(), OpError>),
) -> Ended {
    let mut served: BTreeMap<u32, Served> = BTreeMap::new();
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
            look(cluster, beacons, cache_bytes_max, &log, &mut served);
        }
        poll_served(&mut served, cx).map(Ended::Failed)
    })
    .await
}

fn poll_served(served: &mut BTreeMap<u32, Served>, cx: &mut Context<'_>) -> Poll<String> {
    for (fs, served) in served {
        if let Poll::Ready(why) = served.work.as_mut().poll(cx) {
            return Poll::Ready(format!("file system {fs} cannot be served: {why}"));
        }
    }
    Poll::Pending
}

/// Begins what is new, ends what is over, and lets all others speak on.
fn look(
    cluster: &Cluster,
    beacons: &Beacons,
    cache_bytes_max: usize,
    log: &Log,
    served: &mut BTreeMap<u32, Served>,
) {
    let duties = beacons.duties();
    served.retain(|&fs, served| duties.iter().any(|d| (d.fs, d.run) == (fs, served.run)));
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
                cache_bytes_max,
            };
            let term = Term { config, speaks_until: until };
            let work = Box::pin(open_and_serve(cluster, term, log.clone()));
            Served { run: duty.run, speaks_until, work }
        });
        served.speaks_until.set(until);
    }
}

async fn open_and_serve(cluster: Cluster, term: Term, log: Log) -> String {
    let fs = term.config.fs;
    let Some(map) = cluster.current_fsmap() else { return "there is no fsmap".into() };
    let Some(info) = map.file_systems.get(&fs) else { return "it does not exist".into() };
    match Storage::open(&cluster, info, fs).await {
        Ok(storage) => serve(&cluster, &storage, term, |level, text| log(level, text)).await,
        Err(error) => error.to_string(),
    }
}
