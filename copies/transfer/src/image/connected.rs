//! Import and export for a caller that is connected. The futures are boxed to be compiled here.

use super::{PIECE_BYTES, fill, receive};
use crate::files::Input;
use futures_util::future::LocalBoxFuture;
use nacre_client::image::Metadata;
use nacre_client::{Cluster, Image, Pool};
use nacre_console::output::progress;
use nacre_volumes::image_spec::ImageSpec;
use std::path::Path;

pub fn export<'a>(
    cluster: &'a Cluster,
    image: &'a ImageSpec,
    file: &'a Path,
) -> LocalBoxFuture<'a, anyhow::Result<()>> {
    Box::pin(super::export(cluster, image, file))
}

/// Imports raw data, and `warns` if it looks like another format. Returns the size of the image.
pub fn import<'a>(
    file: &'a Path,
    pool: &'a Pool,
    name: &'a str,
    order: Option<u32>,
    metadata: Metadata,
    warns: bool,
) -> LocalBoxFuture<'a, anyhow::Result<u64>> {
    Box::pin(async move {
        let input = Input::open(file)?;
        let size = input.size;
        let copy = async |image: &Image| {
            let bar = size
                .map_or_else(|| progress::stream("import"), |size| progress::bytes(size, "import"));
            let bytes = fill(image, input.pieces(PIECE_BYTES), &bar, warns).await;
            bar.finish_and_clear();
            let bytes = bytes?;
            anyhow::ensure!(bytes > 0, "{} is empty", file.display());
            anyhow::ensure!(
                size.is_none_or(|size| bytes >= size),
                "{} became shorter meanwhile",
                file.display()
            );
            if image.size() != bytes {
                image.resize(bytes).await?;
            }
            Ok(())
        };
        // The size of a pipe is known at its end: the image grows ahead of it.
        receive::create(pool, name, size.unwrap_or(PIECE_BYTES), order, metadata, copy).await
    })
}
