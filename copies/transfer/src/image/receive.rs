//! Applies decoded records to a new image, which nobody can open until it is whole.

use super::{PIECES_AT_ONCE, following};
use crate::formats::{Format, Properties, Record, Records, Step, is_zero};
use anyhow::{Result, bail};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use nacre_client::image::{CreateOptions, Metadata};
use nacre_client::{Image, Pool};
use nacre_console::output::progress;
use nacre_volumes::opening::to_write;
use std::future::pending;
use std::path::Path;

/// A discard sends a request for each object, so a longer one first asks what is stored.
const BLIND_DISCARD_OBJECTS: u64 = 64;

/// A file in any format but raw, whose start has been read.
pub struct Source {
    pub properties: Properties,
    records: Records,
}

impl Source {
    pub async fn open(file: &Path, format: Format) -> Result<Source> {
        let mut records = Records::of_image(file, format)?;
        match records.next().await? {
            Record::Properties(properties) => Ok(Source { properties, records }),
            _ => bail!("the decoder's records are out of order"),
        }
    }

    /// Returns the size of the new image.
    pub fn import<'a>(
        mut self,
        pool: &'a Pool,
        name: &'a str,
        order: Option<u32>,
        metadata: Metadata,
    ) -> LocalBoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let mut step = self.records.next_step().await?;
            let size = step.size;
            let fill = async |image: &Image| {
                for (key, value) in &self.properties.labels {
                    image.labels().set(key, value).await?;
                }
                loop {
                    apply(image, &step, &mut self.records, Box::pin(pending())).await?;
                    if step.to.is_none() {
                        return Ok(());
                    }
                    step = self.records.next_step().await?;
                }
            };
            create(pool, name, size, order, metadata, fill).await
        })
    }
}

/// Creates an image, and removes it again unless `fill` succeeds. Returns its size.
pub(super) async fn create(
    pool: &Pool,
    name: &str,
    size: u64,
    order: Option<u32>,
    metadata: Metadata,
    fill: impl AsyncFnOnce(&Image) -> Result<()>,
) -> Result<u64> {
    let mut begun = CreateOptions::new(size);
    begun.order = order.unwrap_or(begun.order);
    let image = pool.begin_image(name, begun, to_write("image import")).await?;
    let filled = async {
        fill(&image).await?;
        if !metadata.is_empty() {
            let add = &mut |all: &mut Metadata| {
                all.extend(metadata.clone());
                Ok(())
            };
            image.change_metadata(add).await?;
        }
        Ok(image.complete().await?)
    };
    let filled = following(&image, Box::pin(filled)).await;
    let closed = image.close().await;
    if filled.is_err() {
        // Where this fails too, the image stays incomplete: nobody takes it for a whole one.
        let _ = pool.abandon_image(name, image.id(), &to_write("image import")).await;
    }
    filled.and(closed.map_err(Into::into)).map(|()| image.size())
}

/// Applies the records of a step, and takes its snapshot. It fails once `interrupted` completes.
pub(super) async fn apply(
    image: &Image,
    step: &Step,
    records: &mut Records,
    interrupted: LocalBoxFuture<'_, ()>,
) -> Result<()> {
    if image.size() != step.size {
        image.resize(step.size).await?;
    }
    let mut writes = FuturesUnordered::new();
    let mut result = tokio::select! {
        result = start_writes(image, records, &mut writes) => result,
        () = interrupted => Err(anyhow::anyhow!("the import was interrupted")),
    };
    // After a failure too, because no write may land after a rollback.
    while let Some(written) = writes.next().await {
        result = result.and(written);
    }
    result?;
    if let Some(name) = &step.to {
        image.create_snapshot(name).await?;
        if step.is_protected {
            image.set_protected(name, true).await?;
        }
    }
    Ok(())
}

async fn start_writes<'a>(
    image: &'a Image,
    records: &mut Records,
    writes: &mut FuturesUnordered<LocalBoxFuture<'a, Result<()>>>,
) -> Result<()> {
    let (bar, mut end) = (progress::bytes(image.size(), "import"), 0);
    loop {
        let record = tokio::select! {
            Some(written) = writes.next(), if !writes.is_empty() => {
                written?;
                continue;
            }
            record = records.next(), if writes.len() < PIECES_AT_ONCE => record?,
        };
        let (offset, length, data) = match record {
            Record::Write { offset, data } => (offset, data.len() as u64, data),
            Record::Zero { offset, length } => (offset, length, Vec::new()),
            _ => return Ok(()),
        };
        // A record that goes back may overlap an earlier one, and must win.
        while offset < end
            && let Some(written) = writes.next().await
        {
            written?;
        }
        end = offset + length;
        bar.set_position(end);
        writes.push(Box::pin(async move {
            match is_zero(&data) {
                true => discard(image, offset, offset + length).await,
                false => Ok(image.write(offset, data).await?),
            }
        }));
    }
}

async fn discard(image: &Image, mut offset: u64, end: u64) -> Result<()> {
    while end - offset > BLIND_DISCARD_OBJECTS * image.object_bytes() {
        for extent in image.extents(offset, end - offset).await? {
            if extent.allocated {
                image.discard(extent.offset, extent.length).await?;
            }
            offset = extent.offset + extent.length;
        }
    }
    Ok(image.discard(offset, end - offset).await?)
}
