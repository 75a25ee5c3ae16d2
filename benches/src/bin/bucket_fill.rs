//! Puts many empty objects into a bucket of the pool `s3`, as a gateway would without HTTP.
//!
//! ```text
//! bucket_fill CREDENTIALS BUCKET KEYS     keys are the numbers from 0 on, of nine digits
//! bucket_fill CREDENTIALS BUCKET KEYS N   the same in folders of N keys: 00/, 01/ and so on
//! ```

use nacre_bucket::Store;
use nacre_index::{Object, Put};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use std::path::Path;
use std::time::Duration;
use tokio::task::{JoinSet, spawn_local};

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// Each writes its own run of keys, in order.
const WRITERS: u64 = 250;
const EMPTY_MD5: &str = "d41d8cd98f00b204e9800998ecf8427e";

fn main() -> Outcome<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [credentials, bucket, keys, more @ ..] = words.as_slice() else {
        return Err("usage: bucket_fill CREDENTIALS BUCKET KEYS [N]".into());
    };
    let (credentials, keys) = (Credentials::load(Path::new(credentials))?, keys.parse()?);
    block_on(fill(
        credentials,
        bucket.clone(),
        keys,
        more.first().map(|it| it.parse()).transpose()?,
    ))?
}

async fn fill(
    credentials: Credentials,
    bucket: String,
    keys: u64,
    folder: Option<u64>,
) -> Outcome<()> {
    let connection = connect(credentials, Duration::from_secs(120)).await?;
    let store = Store::open(connection.cluster().pool("s3").await?).await?;
    let bucket = store.bucket(&bucket).await?;
    spawn_local(async move { store.work(&|error| eprintln!("a split failed: {error}")).await });
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let bucket = bucket.clone();
        writers.spawn_local(async move {
            for key in keys * writer / WRITERS..keys * (writer + 1) / WRITERS {
                let (etag, owner) = (EMPTY_MD5.into(), bucket.record.owner.clone());
                let object = Object { etag, owner, ..Object::default() };
                let folder = folder.map(|keys| format!("{:02}/", key / keys)).unwrap_or_default();
                let key = format!("{folder}{key:09}").into();
                bucket.put(Put { key, object, ..Put::default() }).await?;
            }
            Outcome::Ok(())
        });
    }
    while let Some(ended) = writers.join_next().await {
        ended??;
    }
    Ok(())
}
