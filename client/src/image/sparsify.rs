//! Frees the blocks of an image that hold only zeroes.
//!
//! Each range is compared and freed in one request, so the image can be written meanwhile.

use super::Image;
use crate::{ErrorCode, ObjectRequest, OpError, Result, concurrent, if_found};
use nacre_types::RangeSet;
use std::cell::Cell;

const SPARSIFY_WINDOW: usize = 4;

impl Image {
    /// Frees aligned runs of `unit` zero bytes. `progress` receives the completed fraction.
    pub async fn sparsify(&self, unit: u64, progress: &dyn Fn(f64)) -> Result<()> {
        self.check_writable()?;
        if !unit.is_power_of_two() || !(4096..=self.object_bytes()).contains(&unit) {
            let text = format!("{unit} is not a power of two from 4096 to the object size");
            return Err(OpError::new(ErrorCode::InvalidArgument, text));
        }
        self.ready().await?;
        let numbers = self.data().changed_since(0).await?;
        let (count, done) = (numbers.len(), &Cell::new(0_u64));
        let work = |number: u64| async move {
            if_found(self.sparsify_object(number, unit).await)?;
            done.update(|done| done + 1);
            progress(done.get() as f64 / count as f64);
            self.ready().await
        };
        concurrent::all(numbers, SPARSIFY_WINDOW, work).await.map(drop)
    }

    async fn sparsify_object(&self, number: u64, unit: u64) -> Result<()> {
        let whole = self.object_bytes();
        let look = ObjectRequest::new().read(0, whole).map_extents(0, whole);
        let found = self.data().own_object(number).run(look).await?;
        let (data, mut allocated, mut zeroes) = (found.data(0), RangeSet::new(), RangeSet::new());
        found.extents(1)?.into_iter().for_each(|(at, length)| allocated.insert(at, at + length));
        for (at, block) in (0..).step_by(unit as usize).zip(data.chunks(unit as usize)) {
            if block.iter().all(|&byte| byte == 0) {
                zeroes.insert(at, at + unit);
            }
        }
        for (start, end) in zeroes.iter().filter(|&(start, end)| allocated.intersects(start, end)) {
            let end = if end >= data.len() as u64 { whole } else { end };
            let check = ObjectRequest::new().compare(start, vec![0; (end - start) as usize]);
            let request = match end == whole {
                true => check.truncate(start),
                false => check.zero(start, end - start),
            };
            self.ready().await?;
            let _pass = self.begin_write().await?;
            match self
                .retrying(async || self.data().object(number).run(request.clone()).await)
                .await
            {
                Err(error) if error.code == ErrorCode::Canceled => {}
                result => drop(result?),
            }
        }
        Ok(())
    }
}
