//! `library_io POOL/IMAGE randread|randwrite DEPTH SECONDS [BYTES]`: I/O of 4 KiB or BYTES through
//! `nacre-sdk`, from a task on tokio's multi-threaded runtime. The load and the allocator are those
//! of `nacre image bench`. `cargo xtask perf library` runs both.

use anyhow::{Context as _, bail, ensure};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use nacre_sdk::{Bytes, Image, ImageOptions};
use nacre_types::Rng;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const BLOCK_BYTES: usize = 4096;
/// Writes start at a random place in this much noise, so that they differ.
const NOISE_BYTES: usize = 1 << 16;
const USAGE: &str = "usage: library_io POOL/IMAGE randread|randwrite DEPTH SECONDS [BYTES]";

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [image, pattern, depth, seconds, rest @ ..] = &args[..] else { bail!(USAGE) };
    let bytes = match rest {
        [] => BLOCK_BYTES,
        [bytes] => bytes.parse::<std::num::NonZeroUsize>()?.get(),
        _ => bail!(USAGE),
    };
    let (pool, image) = image.split_once('/').context(USAGE)?;
    let (writes, options) = match pattern.as_str() {
        "randread" => (false, ImageOptions::new().read_only()),
        "randwrite" => (true, ImageOptions::new()),
        _ => bail!(USAGE),
    };
    let (depth, duration) = (depth.parse()?, Duration::try_from_secs_f64(seconds.parse()?)?);
    let client = nacre_sdk::connect().await?;
    let image = client.pool(pool).await?.open_image_with(image, options).await?;
    let iops = tokio::spawn(measure(image, writes, bytes, depth, duration)).await??;
    println!("{}", serde_json::json!({ "iops": iops }));
    Ok(client.close().await?)
}

async fn measure(
    image: Image,
    writes: bool,
    bytes: usize,
    depth: u64,
    time: Duration,
) -> anyhow::Result<f64> {
    let size = image.size().await?;
    let blocks = size / bytes as u64;
    ensure!(blocks > 0, "the image is smaller than one request");
    let mut rng = Rng::new(size ^ depth);
    let mut noise = vec![0; NOISE_BYTES + bytes];
    rng.fill(&mut noise);
    let (noise, image) = (Bytes::from(noise), &image);
    let mut request = || {
        let offset = rng.below(blocks) * bytes as u64;
        let start = rng.below(NOISE_BYTES as u64) as usize;
        let data = writes.then(|| noise.slice(start..start + bytes));
        async move {
            match data {
                Some(data) => image.write_at(offset, data).await,
                None => image.read_at(offset, bytes).await.map(drop),
            }
        }
    };
    let (began, mut completed) = (Instant::now(), 0_u64);
    let mut running: FuturesUnordered<_> = (0..depth).map(|_| request()).collect();
    while let Some(result) = running.next().await {
        result?;
        completed += 1;
        if began.elapsed() < time {
            running.push(request());
        }
    }
    Ok(completed as f64 / began.elapsed().as_secs_f64())
}
