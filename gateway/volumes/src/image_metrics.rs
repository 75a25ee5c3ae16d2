//! Counts the reads and writes of each image that this process serves.

use crate::image_spec::ImageSpec;
use nacre_metrics::{Samples, Totals, table};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Open images beyond this number share one row, whose labels are empty.
const IMAGES_MAX: usize = 200;
/// A closed image is collected this often, a minute in all, so that its last values are scraped.
const COLLECTIONS_AFTER_CLOSE: u32 = 12;
const FIRST_COUNT_AFTER: Duration = Duration::from_secs(20);
const COUNT_PERIOD: Duration = Duration::from_secs(900);

#[derive(Default)]
pub(crate) struct ImageIo {
    pub reads: Totals,
    pub writes: Totals,
    /// Its size and the bytes that it uses.
    space: Option<[u64; 2]>,
    collections_since_close: u32,
}

pub(crate) type Row = Arc<Mutex<ImageIo>>;

/// One table for all reactors: an image that is opened again continues its row.
pub(crate) static METRICS: ImageMetrics = ImageMetrics(Mutex::new(BTreeMap::new()));

/// Adds the I/O counters of the images that this process serves.
pub fn collect_metrics(samples: &mut Samples) {
    METRICS.collect(samples);
}

/// Counts an image's space until the future is dropped. That costs a request for each PG, so images
/// that are open only briefly are not counted.
pub(crate) async fn count_space(image: &nacre_client::image::Image) {
    let mut pause = FIRST_COUNT_AFTER;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, COUNT_PERIOD)).await;
        let key = (image.pool().path(), image.info().name);
        let Some(row) = lock(&METRICS.0).get(&key).cloned() else { continue };
        let usage = image.usage().await.ok().filter(|usage| usage.unknown_objects == 0);
        lock(&row).space = usage.map(|it| {
            [it.size, it.bytes + it.snapshots.iter().map(|(_, bytes)| bytes).sum::<u64>()]
        });
    }
}

/// Counters stay usable after a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// By pool with namespace, and image.
#[derive(Default)]
pub(crate) struct ImageMetrics(Mutex<BTreeMap<(String, String), Row>>);

impl ImageMetrics {
    pub fn row(&self, spec: &ImageSpec) -> Row {
        let (mut rows, mut key) = (lock(&self.0), (spec.pool.clone(), spec.image.clone()));
        if rows.len() >= IMAGES_MAX && !rows.contains_key(&key) {
            rows.retain(|_, row| Arc::strong_count(row) > 1);
            if rows.len() >= IMAGES_MAX {
                key = Default::default();
            }
        }
        let row = rows.entry(key).or_default();
        lock(row).collections_since_close = 0;
        row.clone()
    }

    fn collect(&self, samples: &mut Samples) {
        lock(&self.0).retain(|_, row| {
            let count = &mut lock(row).collections_since_close;
            *count += u32::from(Arc::strong_count(row) == 1);
            *count <= COLLECTIONS_AFTER_CLOSE
        });
        for ((pool, image), row) in lock(&self.0).iter() {
            let (pool, namespace) = pool.split_once('/').unwrap_or((pool, ""));
            let ImageIo { reads, writes, space, .. } = &*lock(row);
            for (metric, value) in [table::nacre_image_size_bytes, table::nacre_image_used_bytes]
                .iter()
                .zip(space.iter().flatten())
            {
                samples.add_u64(metric, &[pool, namespace, image], *value);
            }
            for (metric, value) in [
                (table::ceph_rbd_read_ops, reads.count()),
                (table::ceph_rbd_read_bytes, reads.bytes),
                (table::ceph_rbd_read_latency_sum, reads.duration.as_nanos() as u64),
                (table::ceph_rbd_read_latency_count, reads.count()),
                (table::ceph_rbd_write_ops, writes.count()),
                (table::ceph_rbd_write_bytes, writes.bytes),
                (table::ceph_rbd_write_latency_sum, writes.duration.as_nanos() as u64),
                (table::ceph_rbd_write_latency_count, writes.count()),
                (table::nacre_image_errors_total, reads.errors + writes.errors),
            ] {
                samples.add_u64(metric, &[pool, namespace, image], value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_beyond_the_limit_share_a_row_until_others_are_closed() {
        let metrics = ImageMetrics::default();
        let row = |number: usize| metrics.row(&format!("rbd/{number}").parse().unwrap());
        let open: Vec<Row> = (0..2 * IMAGES_MAX).map(row).collect();
        assert_eq!(lock(&metrics.0).len(), IMAGES_MAX + 1);
        assert!(Arc::ptr_eq(&row(0), &open[0]) && Arc::ptr_eq(&row(1000), &open[IMAGES_MAX]));
        drop(open);
        assert!(!Arc::ptr_eq(&row(1000), &row(1001)));
    }
}
