//! Docker volumes without a cluster: the plugin over volumes in a folder, for `tests/docker/run`
//! and for trying things. Root only. Every call is logged.
//!
//! `folder FOLDER [SOCKET [SECONDS]]`: SOCKET is where engines find the plugin, SECONDS how old a
//! use must be to be dropped when no container shows the volume. A file `FOLDER/volumes/silent`
//! makes the "cluster" silent.

use nacre_docker::{Config, serve};
use nacre_node::Mounts;
use nacre_node::folder::Folder;
use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let calls = tracing_subscriber::EnvFilter::new("nacre_docker=debug,nacre_node=debug");
    let log = tracing_subscriber::fmt().with_env_filter(calls).with_ansi(false);
    log.with_writer(std::io::stderr).init();
    let mut arguments = std::env::args().skip(1);
    let folder: PathBuf = arguments.next().ok_or("usage: folder FOLDER [SOCKET [SECONDS]]")?.into();
    let mut config = Config {
        mounts: folder.join("mounts"),
        ledger: folder.join("uses.json"),
        ..Config::default()
    };
    if let Some(socket) = arguments.next() {
        config.socket = socket.into();
    }
    if let Some(seconds) = arguments.next() {
        config.use_age = Duration::from_secs(seconds.parse()?);
    }
    let volumes = Arc::new(Folder::open(&folder.join("volumes"))?);
    let mounts = Arc::new(Mounts::new(volumes.clone(), volumes.clone()));
    let stop = async {
        let _ = tokio::signal::ctrl_c().await;
    };
    Ok(serve(config, volumes, mounts, stop).await?)
}
