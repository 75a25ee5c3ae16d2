//! A guest that reads and writes single blocks of an image of its own, and measures each request.

use crate::cluster::SimCluster;
use crate::network::NodeId;
use nacre_client::image::{CreateOptions, OpenOptions};
use nacre_client::{Cluster, OpError};
use nacre_types::{BLOCK_U64, Rng};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Its objects are small, so that a scrub or a rewrite soon meets one that is being written.
const OPTIONS: CreateOptions = CreateOptions { size: 4 << 20, order: 16 };
/// With requests of about 30 ms, this keeps a hard disk busy for about a fifth of the time.
const PAUSE_MS_MAX: u64 = 240;

#[derive(Default)]
struct State {
    is_on: bool,
    latencies: Vec<Duration>,
    failure: Option<String>,
}

pub(super) struct Guest(Rc<RefCell<State>>);

impl Guest {
    /// It fills its image, and then pauses.
    pub fn start(cluster: &mut SimCluster, pool: &'static str) -> Guest {
        let (state, rng) = (Rc::<RefCell<State>>::default(), cluster.world.rng.fork());
        let shared = state.clone();
        cluster.as_client(NodeId::Client(0), async move |handle| {
            if let Err(error) = work(handle, pool, rng, &shared).await {
                shared.borrow_mut().failure = Some(error.to_string());
            }
        });
        Guest(state)
    }

    pub fn resume(&self) {
        let mut state = self.0.borrow_mut();
        (state.is_on, state.latencies) = (true, Vec::new());
    }

    /// Returns the latencies since `resume`.
    pub fn pause(&self) -> Result<Vec<Duration>, String> {
        let mut state = self.0.borrow_mut();
        state.is_on = false;
        match state.failure.take() {
            Some(why) => Err(format!("the guest: {why}")),
            None => Ok(std::mem::take(&mut state.latencies)),
        }
    }
}

async fn work(
    handle: Cluster,
    pool: &str,
    mut rng: Rng,
    state: &RefCell<State>,
) -> Result<(), OpError> {
    let pool = handle.pool(pool).await?;
    pool.create_image("guest", OPTIONS).await?;
    let image = pool.open_image("guest", OpenOptions::default()).await?;
    image.write(0, vec![1; OPTIONS.size as usize]).await?;

    let mut bytes = vec![1; (OPTIONS.size / BLOCK_U64) as usize];
    loop {
        handle.sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
        if !state.borrow().is_on {
            continue;
        }

        let (block, began) = (rng.below(bytes.len() as u64), handle.now());
        let byte = &mut bytes[block as usize];
        if rng.chance(1, 2) {
            *byte = rng.range(1, 256) as u8;
            image.write(block * BLOCK_U64, vec![*byte; BLOCK_U64 as usize]).await?;
        } else if image.read(block * BLOCK_U64, BLOCK_U64).await?.iter().any(|it| it != byte) {
            state.borrow_mut().failure = Some(format!("block {block} lacks its last write"));
        }
        state.borrow_mut().latencies.push(handle.now().since(began));
    }
}
