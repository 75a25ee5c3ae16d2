//! Import and export for a caller that is connected. The futures are boxed to be compiled here.

use super::{PIECE_BYTES, fill};
use crate::files::Input;
use futures_util::future::LocalBoxFuture;
use nacre_client::image::{CreateOptions, Metadata};
use nacre_client::{Cluster, Pool};
use nacre_console::output::progress;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_write;
use std::path::Path;

pub fn export<'a>(
    cluster: &'a Cluster,
    image: &'a ImageSpec,
    file: &'a Path,
) -> LocalBoxFuture<'a, anyhow::Result<()>> {
    Box::pin(super::export(cluster, image, file))
}

/// Returns the size of the new image.
pub fn import<'a>(
    file: &'a Path,
    pool: &'a Pool,
    name: &'a str,
    order: Option<u32>,
    metadata: Metadata,
) -> LocalBoxFuture<'a, anyhow::Result<u64>> {
    Box::pin(async move {
        let input = Input::open(file)?;
        let size = input.size;
        // The size of a pipe is known at its end: the image grows ahead of it.
        let mut begun = CreateOptions::new(size.unwrap_or(PIECE_BYTES));
        begun.order = order.unwrap_or(begun.order);
        let image = pool.begin_image(name, begun, to_write("image import")).await?;
        let bar =
            size.map_or_else(|| progress::stream("import"), |size| progress::bytes(size, "import"));
        let filled = async {
            let bytes = fill(&image, input.pieces(PIECE_BYTES), &bar).await?;
            anyhow::ensure!(bytes > 0, "{} is empty", file.display());
            anyhow::ensure!(
                size.is_none_or(|size| bytes >= size),
                "{} became shorter meanwhile",
                file.display()
            );
            if image.size() != bytes {
                image.resize(bytes).await?;
            }
            if !metadata.is_empty() {
                let add = &mut |all: &mut Metadata| {
                    all.extend(metadata.clone());
                    Ok(())
                };
                image.change_metadata(add).await?;
            }
            Ok(image.complete().await?)
        };
        let filled = filled.await;
        bar.finish_and_clear();
        let closed = image.close().await;
        if filled.is_err() {
            // Where this fails too, the image stays incomplete: nobody takes it for a whole one.
            let _ = pool.abandon_image(name, image.id(), &to_write("image import")).await;
        }
        filled.and(Ok(closed?)).map(|()| image.size())
    })
}
