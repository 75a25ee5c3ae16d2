//! Disks of several clients take turns at raising a counter in one image, while it moves.
//!
//! No value may be acknowledged twice, and none may be lost. Each value is also written to an object
//! of its own, which block status must then report to every client.

use super::Worker;
use bytes::Buf as _;
use futures_util::future::select;
use nacre_client::image::{CreateOptions, Disk};
use nacre_client::{Image, OpError, OpenOptions};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const OBJECT: u64 = 4096;
const OBJECTS: u64 = 70;
const PAUSE: Duration = Duration::from_millis(300);

/// What the workers know between them.
#[derive(Default)]
pub struct Ledger {
    /// The image's name, as a writer last saw it.
    name: String,
    acknowledged: BTreeSet<u64>,
}

fn offset_of(value: u64) -> u64 {
    (1 + value / 4 % (OBJECTS - 1)) * OBJECT
}

/// Creates the image, and keeps moving it. A move is sometimes abandoned, as by a killed command.
pub async fn relocate(mut worker: Worker, ledger: Rc<RefCell<Ledger>>) -> Result<(), OpError> {
    let (pool, options) =
        (worker.pool(None).await?, OpenOptions { wait: PAUSE, ..OpenOptions::default() });
    let made =
        pool.create_image("disk", CreateOptions { size: OBJECTS * OBJECT, order: 12 }).await?;
    ledger.borrow_mut().name = made.name;
    while worker.is_on() {
        worker.clock.sleep(5 * PAUSE).await;
        let (from, to) = (
            ledger.borrow().name.clone(),
            format!("disk{}", worker.history.borrow_mut().fresh_id()),
        );
        let life_ms = if worker.rng.chance(1, 4) { worker.rng.below(500) } else { 600_000 };
        let death = worker.clock.sleep(Duration::from_millis(life_ms));
        select(Box::pin(pool.move_image(&from, (&pool, &to), &options, &|_| ())), death).await;
    }
    Ok(())
}

/// Writes until the time is over or the cluster refuses.
pub async fn write(mut worker: Worker, ledger: Rc<RefCell<Ledger>>) -> Result<(), OpError> {
    let pool = worker.pool(None).await?;
    while worker.is_on() && ledger.borrow().name.is_empty() {
        worker.clock.sleep(PAUSE).await;
    }
    let (name, options) =
        (ledger.borrow().name.clone(), OpenOptions { wait: 10 * PAUSE, ..OpenOptions::default() });
    let disk = Disk::open(&pool, &pool.image_id(&name).await?, options).await?;
    let work = async {
        while worker.is_on() {
            let floor = ledger.borrow().acknowledged.last().copied();
            if let Some(at) = floor.map(offset_of).filter(|_| worker.rng.chance(1, 8)) {
                let map = disk.reading(async |image| image.extents(0, image.size()).await).await?;
                if !map
                    .iter()
                    .any(|it| it.allocated && (it.offset..it.offset + it.length).contains(&at))
                {
                    worker.complain(format!(
                        "disk: block status reports a hole at {at}, which was written"
                    ));
                }
            }
            let value = disk.writing(raise).await?;
            if Some(value) <= floor || !ledger.borrow_mut().acknowledged.insert(value) {
                worker.complain(format!("disk: the counter was raised to {value} again"));
            }
            ledger.borrow_mut().name = disk.view().name();
            worker.history.borrow_mut().count();
            worker.pause(4.0).await;
        }
        Ok::<(), OpError>(())
    };
    select(pin!(work), pin!(disk.run())).await;
    disk.close().await
}

async fn raise(image: &Image) -> Result<u64, OpError> {
    let value = image.read(0, 8).await?.get_u64_le() + 1;
    for offset in [offset_of(value), 0] {
        image.write(offset, value.to_le_bytes().to_vec()).await?;
    }
    Ok(value)
}
