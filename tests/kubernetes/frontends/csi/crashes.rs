//! The node daemon dies in the middle of a call. The next one finishes what it finds.

use super::client::{Driver, NODE, call, connect, files};
use crate::frontends::backend::TIMEOUT;
use futures_util::FutureExt as _;
use nacre_csi::proto::*;
use nacre_node::{Content, Volumes as _};
use nacre_tests::node::NodeDaemon;
use nacre_tests::tool::run;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

const SOCKET: &str = "plugins/csi.nacre.io/csi.sock";

async fn try_stage(root: &Path, volume_id: &str) -> Result<NodeStageVolumeResponse, Status> {
    let request = NodeStageVolumeRequest {
        volume_id: volume_id.into(),
        staging_target_path: root.join("staged").to_str().unwrap().into(),
        volume_capability: Some(files(Mode::SingleNodeWriter)),
        volume_context: Map::new(),
        publish_context: Map::new(),
    };
    let channel = connect(&root.join(SOCKET)).connect_lazy();
    call(&channel, "/csi.v1.Node/NodeStageVolume", request).await
}

/// Repeats the call, as the kubelet does, while the daemon starts or a killed one's mkfs still runs.
async fn stage(root: &Path, volume_id: &str) -> Result<NodeStageVolumeResponse, Status> {
    let deadline = Instant::now() + TIMEOUT;
    let passes = |status: &Status| {
        status.code() == Code::Unavailable || status.message().contains("has it open")
    };
    loop {
        match try_stage(root, volume_id).await {
            Err(status) if passes(&status) && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            result => return result,
        }
    }
}

async fn unstage(root: &Path, volume_id: &str) {
    let request = NodeUnstageVolumeRequest {
        volume_id: volume_id.into(),
        staging_target_path: root.join("staged").to_str().unwrap().into(),
    };
    let channel = connect(&root.join(SOCKET)).connect_lazy();
    let done = call(&channel, "/csi.v1.Node/NodeUnstageVolume", request).await;
    let NodeUnstageVolumeResponse {} = done.unwrap();
}

/// Kills the daemon, and returns when the next one serves the kubelet.
async fn restart(node: &mut NodeDaemon, root: &Path) {
    node.restart().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while connect(&root.join(SOCKET)).connect().await.is_err() {
        assert!(Instant::now() < deadline, "the daemon does not serve the kubelet");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A file of this folder over which the kernel has a device.
fn backing_file(path: &Path) -> Option<String> {
    fs::read_dir("/sys/block").unwrap().find_map(|entry| {
        let file = entry.unwrap().path().join("loop/backing_file");
        fs::read_to_string(file).ok().filter(|backing| Path::new(&backing).starts_with(path))
    })
}

fn attached(path: &Path) -> bool {
    backing_file(path).is_some()
}

fn mounted(path: &Path) -> bool {
    let path = format!(" {} ", path.join("staged").display());
    fs::read_to_string("/proc/self/mountinfo").unwrap().contains(&path)
}

#[tokio::test]
async fn a_killed_driver_leaves_nothing_that_the_next_cannot_finish() {
    let Some(driver) = Driver::mounting().await else { return };
    let (backend, path) = (&driver.backend, driver.path("kubelet"));
    fs::create_dir_all(path.join("plugins_registry")).unwrap();
    let kubelet = ["--kubelet", path.to_str().unwrap(), "--node-name", NODE];
    let options = [&kubelet[..], &["--pool", &backend.pool, "--driver", "loop"]].concat();
    let mut node = NodeDaemon::start(&path, &backend.credential, &options).unwrap();
    for moment in ["asked", "attached", "formatting", "mounted"] {
        restart(&mut node, &path).await;
        let volume = driver.create(moment).await.volume_id;
        let reached = async || match moment {
            "asked" => true,
            "attached" => attached(&path),
            "formatting" if backend.volumes.content(&volume).await == Ok(Content::Formatting) => {
                true
            }
            _ => mounted(&path),
        };
        {
            let mut stage = Box::pin(stage(&path, &volume));
            let mut polls = 0;
            while polls < 10 || !reached().await {
                polls += 1;
                let ended = (&mut stage).now_or_never().is_some();
                assert!(!ended || reached().await, "staged without being {moment}");
                if ended {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        restart(&mut node, &path).await;

        assert_eq!(driver.create(moment).await.volume_id, volume);
        stage(&path, &volume).await.unwrap_or_else(|error| panic!("killed when {moment}: {error}"));
        fs::write(path.join("staged/data"), moment).unwrap();
        unstage(&path, &volume).await;
        stage(&path, &volume).await.unwrap();
        assert_eq!(fs::read_to_string(path.join("staged/data")).unwrap(), moment);
        // As a killed daemon's `losetup` does if it runs late.
        run(Command::new("losetup").args(["--find", backing_file(&path).unwrap().trim()])).unwrap();
        unstage(&path, &volume).await;
        assert!(!attached(&path) && !mounted(&path));
    }
    drop(node);
    driver.stop().await;
}
