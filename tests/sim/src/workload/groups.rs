//! One client writes a growing number to several images in turn; another takes snapshots of them
//! together, or of one alone, and dies now and then. Each group must show one moment (F69), and no
//! snapshot that can be seen may change.

use super::Worker;
use futures_util::future::{Either, join_all, select};
use nacre_client::image::{CreateOptions, OpenOptions, snapshot_together};
use nacre_client::{ErrorCode, Image, OpError, Pool};
use std::pin::pin;
use std::time::Duration;

const IMAGES: [&str; 3] = ["group-a", "group-b", "group-c"];
const PAUSE: Duration = Duration::from_millis(500);

/// Writes until the time is over or the cluster refuses.
pub async fn write(mut worker: Worker) -> Result<(), OpError> {
    let pool = worker.pool(None).await?;
    let mut images = Vec::new();
    for name in IMAGES {
        pool.create_image(name, CreateOptions { size: 4096, order: 16 }).await?;
        images.push(pool.open_image(name, OpenOptions::exclusive()).await?);
    }
    let writing = async {
        let mut number = 0_u64;
        while worker.is_on() {
            number += 1;
            for image in &images {
                image.write(0, number.to_le_bytes().to_vec()).await?;
            }
            worker.pause(4.0).await;
        }
        Ok(())
    };
    match select(pin!(writing), join_all(images.iter().map(Image::follow))).await {
        Either::Left((written, _)) => written,
        Either::Right(_) => Ok(()),
    }
}

/// Takes groups of snapshots and judges those that were said to be taken.
pub async fn take(mut worker: Worker) {
    let Ok(pool) = worker.pool(None).await else { return };
    while worker.is_on() {
        worker.clock.sleep(PAUSE).await;
        let name = format!("s{}", worker.history.borrow_mut().fresh_id());
        if worker.rng.chance(1, 2) {
            take_one(&mut worker, &pool, &name).await;
            continue;
        }
        let life_ms = if worker.rng.chance(1, 20) { worker.rng.below(100) } else { 600_000 };
        let death = worker.clock.sleep(Duration::from_millis(life_ms));
        if !matches!(select(pin!(together(&pool, &name)), death).await, Either::Left((Ok(()), _))) {
            continue;
        }
        match numbers(&pool, &name).await {
            Ok([a, b, c]) if a >= b && b >= c && c + 1 >= a => worker.history.borrow_mut().count(),
            Err(error) if error.code != ErrorCode::NotFound => {}
            found => worker.complain(format!("image group: snapshots {name} hold {found:?}")),
        }
    }
}

/// Takes a snapshot of one image, or dies at some step of that. What is there then is judged.
async fn take_one(worker: &mut Worker, pool: &Pool, name: &str) {
    let Ok(image) = pool.open_image(IMAGES[0], OpenOptions::default()).await else { return };
    let life_us = if worker.rng.chance(1, 2) { worker.rng.below(100_000) } else { 600_000_000 };
    let death = worker.clock.sleep(Duration::from_micros(life_us));
    let taken =
        matches!(select(pin!(image.create_snapshot(name)), death).await, Either::Left((Ok(_), _)));
    drop(image);
    let first = number(pool, IMAGES[0], name).await;
    worker.clock.sleep(PAUSE).await;
    match (first, number(pool, IMAGES[0], name).await) {
        (Ok(first), Ok(second)) if first != second => {
            worker.complain(format!("image snapshot {name} held {first}, and then {second}"));
        }
        (Err(error), _) if taken && error.code == ErrorCode::NotFound => {
            worker.complain(format!("image snapshot {name} was taken and is not there"));
        }
        (Ok(_), Ok(_)) => worker.history.borrow_mut().count(),
        _ => {}
    }
}

async fn together(pool: &Pool, name: &str) -> Result<(), OpError> {
    let mut members = Vec::new();
    for image in IMAGES {
        members.push((pool.open_image(image, OpenOptions::default()).await?, name.to_owned()));
    }
    snapshot_together(&members).await.map(drop)
}

async fn numbers(pool: &Pool, snapshot: &str) -> Result<[u64; 3], OpError> {
    let mut numbers = [0; 3];
    for (name, found) in IMAGES.iter().zip(&mut numbers) {
        *found = number(pool, name, snapshot).await?;
    }
    Ok(numbers)
}

async fn number(pool: &Pool, image: &str, snapshot: &str) -> Result<u64, OpError> {
    let image = pool.open_image(image, OpenOptions::at(snapshot)).await?;
    let number = bytes::Buf::get_u64_le(&mut image.read(0, 8).await?);
    image.close().await?;
    Ok(number)
}
