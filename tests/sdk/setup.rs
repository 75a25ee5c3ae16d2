//! A cluster with the pool `rbd`, and clients with the capabilities that the guide prescribes.

use nacre_sdk::{Client, ConnectOptions, ErrorKind};
use nacre_tests::cluster::{Cluster, alone, says};
use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

pub const OBJECTS: &[&str] = &["mon=allow r", "osd=allow rw pool=rbd"];
pub const IMAGES: &[&str] = &["mon=allow r", "osd=allow rwx pool=rbd"];
pub const FILES: &[&str] = &["mon=allow r", "osd=allow rw pool=files.data"];
pub const ADMIN: &[&str] = &["mon=allow rw"];
/// Only a hang takes this long.
pub const LIMIT: Duration = Duration::from_secs(300);
pub const MIB: usize = 1 << 20;

/// Runs a test on a multi-threaded runtime. `options` are for `nacre dev up`.
pub fn with_cluster(
    options: &[&str],
    test: impl AsyncFnOnce(&Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let _alone = alone();
    let cluster: Cluster = Cluster::up(&[&["--size", "1G"], options].concat())?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "8"])?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(3 * LIMIT, test(&cluster)).await })??;
    cluster.assert_no_panic()
}

/// The credential file of `client.NAME`.
pub fn credential(cluster: &Cluster, name: &str, caps: &[&str]) -> anyhow::Result<PathBuf> {
    let (entity, file) = (format!("client.{name}"), format!("{name}.nacre"));
    let mut args: Vec<&str> = vec!["auth", "get", &entity, "-o", &file];
    args.extend(caps.iter().flat_map(|cap| ["--cap", cap]));
    cluster.nacre(&args)?;
    Ok(cluster.path(&file))
}

pub async fn connect(cluster: &Cluster, name: &str, caps: &[&str]) -> anyhow::Result<Client> {
    let file: PathBuf = credential(cluster, name, caps)?;
    Ok(ConnectOptions::new().credential_file(file).timeout(LIMIT).connect().await?)
}

/// A call must fail with this kind, and its message must contain `cause`.
#[track_caller]
pub fn fails<T: Debug>(result: nacre_sdk::Result<T>, kind: ErrorKind, cause: &str) {
    let error = result.expect_err(cause);
    assert_eq!(error.kind(), kind, "{error}");
    says(&error.to_string(), &[cause]).unwrap();
}

/// The library's error inside the error of an I/O trait.
pub fn inner<T>(result: std::io::Result<T>) -> nacre_sdk::Result<T> {
    result.map_err(|error| error.downcast().expect("the library's own error"))
}

/// Starts a call, and drops it after about `milliseconds`.
pub async fn cancel<F: Future>(milliseconds: u64, call: F) {
    if milliseconds == 0 {
        futures_util::FutureExt::now_or_never(tokio::task::unconstrained(call));
    } else {
        let _ = tokio::time::timeout(Duration::from_millis(milliseconds), call).await;
    }
}
