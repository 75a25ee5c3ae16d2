//! `nacre image import`, `export` and `bench`, and opening the image that a command names.

pub mod connected;
pub mod patch;
pub mod receive;
pub mod send;

use crate::bench::{self, BenchArgs, Workload};
use crate::files::{Output, Pieces};
use crate::formats::{self, Format};
use anyhow::Context as _;
use clap::Args;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use nacre_ceph::images::features;
use nacre_client::image::{Metadata, Segment, Snapshot};
use nacre_client::{Cluster, ErrorCode, Image, OpenOptions, Pool};
use nacre_console::Context;
use nacre_console::output::progress;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::{to_read, to_write};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

/// Data moved per request of an import or export, and how many at once.
const PIECE_BYTES: u64 = 4 << 20;
const PIECES_AT_ONCE: usize = 8;

#[derive(Args)]
pub struct ImageBenchArgs {
    /// Image, as POOL/IMAGE.
    pub image: ImageSpec,
    #[command(flatten)]
    pub bench: BenchArgs,
}

/// What commands do with the image that the user named.
#[allow(async_fn_in_trait, reason = "the futures of a client are never `Send`")]
pub trait NamedImage {
    /// The pool, and that no snapshot is meant.
    async fn pool(&self, cluster: &Cluster) -> anyhow::Result<Pool>;

    async fn open(&self, cluster: &Cluster, options: OpenOptions) -> anyhow::Result<Image>;

    /// Opens it, works with it, and gives it back whatever came of that.
    async fn with<T>(
        &self,
        cluster: &Cluster,
        options: OpenOptions,
        work: impl AsyncFnOnce(&Image) -> anyhow::Result<T>,
    ) -> anyhow::Result<T>;

    fn snapshot(&self) -> anyhow::Result<&str>;
}

impl NamedImage for ImageSpec {
    async fn pool(&self, cluster: &Cluster) -> anyhow::Result<Pool> {
        anyhow::ensure!(
            self.snapshot.is_none(),
            "{self} is a snapshot; this command is for images"
        );
        Ok(cluster.image_pool(&self.pool).await?)
    }

    async fn open(&self, cluster: &Cluster, options: OpenOptions) -> anyhow::Result<Image> {
        let pool = cluster.image_pool(&self.pool).await?;
        let options = OpenOptions { snapshot: self.snapshot.clone(), ..options };
        match pool.open_image(&self.image, options).await {
            Err(error) if error.code == ErrorCode::Busy => {
                // Incomplete images and half removed ones are refused with the same code.
                let is_owned =
                    pool.image_owners(&self.image).await.is_ok_and(|owners| !owners.is_empty());
                let is_whole =
                    pool.image_info(&self.image).await.is_ok_and(|info| !info.incomplete);
                let hint = format!(". `nacre image take-over {self}` fences that client");
                anyhow::bail!("{error}{}", if is_owned && is_whole { &hint } else { "" })
            }
            result => Ok(result?),
        }
    }

    async fn with<T>(
        &self,
        cluster: &Cluster,
        options: OpenOptions,
        work: impl AsyncFnOnce(&Image) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let image = self.open(cluster, options).await?;
        let done = work(&image).await;
        let closed = image.close().await;
        let done = done?;
        closed?;
        Ok(done)
    }

    fn snapshot(&self) -> anyhow::Result<&str> {
        self.snapshot
            .as_deref()
            .with_context(|| format!("{self} is not a snapshot name: write POOL/IMAGE@SNAP"))
    }
}

/// Returns the size of the new image.
pub fn run_import(
    context: &Context,
    file: &Path,
    image: &ImageSpec,
    format: Option<Format>,
) -> anyhow::Result<u64> {
    context.with_cluster(async |cluster: Cluster| import(&cluster, file, image, format).await)
}

pub fn run_import_diff(context: &Context, file: &Path, image: &ImageSpec) -> anyhow::Result<()> {
    context
        .with_cluster(async |cluster: Cluster| patch::import_checked(&cluster, file, image).await)
}

pub fn run_send(
    context: &Context,
    image: &ImageSpec,
    stream: send::Stream<'_>,
    file: &Path,
) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| send::export(&cluster, image, stream, file).await)
}

pub fn run_export(context: &Context, image: &ImageSpec, file: &Path) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| export(&cluster, image, file).await)
}

pub fn run_bench(context: &Context, args: &ImageBenchArgs) -> anyhow::Result<()> {
    let report =
        context.with_cluster(async |cluster: Cluster| bench_image(&cluster, args).await)?;
    report.print(context);
    Ok(())
}

async fn import(
    cluster: &Cluster,
    file: &Path,
    spec: &ImageSpec,
    format: Option<Format>,
) -> anyhow::Result<u64> {
    let (pool, mut metadata) = (spec.pool(cluster).await?, Metadata::new());
    let Some(format) = format.filter(|&format| format != Format::Raw) else {
        return connected::import(file, &pool, &spec.image, None, metadata, format.is_none()).await;
    };
    let source = receive::Source::open(file, format).await?;
    if let Some(bits) = source.properties.features {
        features::store(&mut metadata, features::portable(bits));
    }
    let order = source.properties.order;
    source.import(&pool, &spec.image, order, metadata).await
}

/// Replies to the image's other clients during `work`, which may wait for a pipe.
async fn following<T>(
    image: &Image,
    work: LocalBoxFuture<'_, anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        result = work => result,
        () = image.follow() => unreachable!("following never ends"),
    }
}

async fn at_snapshot<T>(
    image: &Image,
    snapshot: &Snapshot,
    work: impl AsyncFnOnce(&Image) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let options = OpenOptions { snapshot: Some(snapshot.name.clone()), ..to_read("image") };
    let state = Box::pin(image.pool().open_image_by_id(image.id(), options)).await?;
    let done = match state.snapshot().is_some_and(|found| found.id == snapshot.id) {
        true => following(&state, Box::pin(work(&state))).await,
        false => Err(anyhow::anyhow!("snapshot '{}' was replaced: try again", snapshot.name)),
    };
    state.close().await?;
    done
}

/// The offsets and lengths of the requests that cover these ranges.
fn pieces(ranges: Vec<Range<u64>>) -> impl Iterator<Item = (u64, u64)> {
    ranges.into_iter().flat_map(|Range { start, end }| {
        (start / PIECE_BYTES..end.div_ceil(PIECE_BYTES)).map(move |piece| {
            let offset = start.max(piece * PIECE_BYTES);
            (offset, end.min((piece + 1) * PIECE_BYTES) - offset)
        })
    })
}

/// Writes all pieces into an image, one after the other from its start. Answers how many bytes
/// there were.
async fn fill(
    image: &Image,
    mut pieces: Pieces,
    bar: &ProgressBar,
    warns: bool,
) -> anyhow::Result<u64> {
    let mut offset = 0;
    let mut writes = stream::FuturesUnordered::new();
    loop {
        let piece = tokio::select! {
            Some(written) = writes.next(), if !writes.is_empty() => {
                let _: () = written?;
                continue;
            }
            piece = pieces.next(), if writes.len() < PIECES_AT_ONCE => piece?,
        };
        let Some(piece) = piece else { break };
        if let Some(hint) = formats::recognize(&piece).filter(|_| warns && offset == 0) {
            bar.suspend(|| eprintln!("warning: the input is imported as raw data, but {hint}"));
        }
        let length = piece.len() as u64;
        if offset + length > image.size() {
            writes.by_ref().try_collect::<Vec<()>>().await?;
            image.resize((offset + length).max(image.size() * 2)).await?;
        }
        if piece.iter().any(|&byte| byte != 0) {
            let at = offset;
            writes.push(async move { image.write(at, piece).await });
        }
        offset += length;
        bar.set_position(offset);
    }
    writes.try_collect::<Vec<()>>().await?;
    Ok(offset)
}

async fn export(cluster: &Cluster, spec: &ImageSpec, file: &Path) -> anyhow::Result<()> {
    let copy = async |image: &Image| {
        let size = image.size();
        let mut out = Output::create(file, size)?;
        let bar = progress::bytes_to(file, size, "export");
        let (mut stored, mut written) = (image.changed(None).await?, 0);
        while let Some(ranges) = stored.next().await? {
            let pieces =
                ranges.iter().flat_map(|it| it.start / PIECE_BYTES..it.end.div_ceil(PIECE_BYTES));
            let offsets = pieces
                .map(|piece| piece * PIECE_BYTES)
                .filter(|&offset| (written..size).contains(&offset));
            let pieces = stream::iter(BTreeSet::from_iter(offsets)).map(|offset| async move {
                image
                    .read_segments(offset, PIECE_BYTES.min(size - offset))
                    .await
                    .map(|read| (offset, read))
            });
            let mut pieces = pieces.buffered(PIECES_AT_ONCE);
            while let Some((offset, segments)) = pieces.try_next().await? {
                out.write_zeroes(offset - written);
                for segment in segments {
                    match segment {
                        Segment::Data(bytes) => out.write(&bytes)?,
                        Segment::Zero(length) => out.write_zeroes(length),
                    }
                }
                written = size.min(offset + PIECE_BYTES);
                bar.set_position(written);
            }
        }
        out.write_zeroes(size - written);
        out.finish()?;
        bar.finish_and_clear();
        Ok(())
    };
    spec.with(cluster, to_read("image export"), copy).await
}

async fn bench_image(cluster: &Cluster, args: &ImageBenchArgs) -> anyhow::Result<bench::Report> {
    let options =
        if args.bench.rw.reads() { to_read("image bench") } else { to_write("image bench") };
    let measure = async |image: &Image| {
        let workload =
            Workload { span: image.size(), boundary: u64::MAX, args: args.bench.clone() };
        let request = |write, offset, length, data| {
            let image = image.clone();
            async move {
                match write {
                    true => image.write(offset, data).await,
                    false => image.read_segments(offset, length).await.map(drop),
                }
            }
        };
        bench::run(workload, request).await
    };
    args.image.with(cluster, options, measure).await
}
