//! A driver of one's own, and what a caller needs to speak to it.

use crate::frontends::backend::Backend;
use nacre_csi::proto::*;
use nacre_csi::{Config, ControllerConfig, NodeConfig, ServeError};
use nacre_volumes::roster::ClusterNodes;
use nacre_volumes::volumes::{CHANGEABLE, Catalogue, PARAMETERS, refusal};
use prost::Message;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

pub const DRIVER: &str = "csi.nacre.test";
pub const NODE: &str = "n1";
pub const VOLUMES_MAX: u32 = 2;
/// Enough for ext4.
pub const BYTES: i64 = 16 << 20;

pub struct Driver {
    channel: Channel,
    pub backend: Backend,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), ServeError>>,
}

/// Both halves of the driver in one, on a cluster that knows the node `NODE`.
async fn configure(backend: &Backend) -> Config {
    let catalogue = backend.volumes.0.clone();
    let enter = catalogue.call(async |catalogue: Rc<Catalogue>| {
        let roster = catalogue.roster().await.map_err(refusal)?;
        roster.enter(NODE, VOLUMES_MAX).await.map(drop).map_err(refusal)
    });
    enter.await.unwrap();
    let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
    Config {
        driver: DRIVER.into(),
        version: "1".into(),
        socket: backend.path("csi.sock"),
        controller: Some(ControllerConfig {
            parameters: words(PARAMETERS),
            changeable: words(CHANGEABLE),
            nodes: Some(Arc::new(ClusterNodes(catalogue))),
        }),
        node: Some(NodeConfig {
            mounts: Arc::new(backend.mounts()),
            name: NODE.into(),
            volumes_max: VOLUMES_MAX,
            registry: Some(backend.path("")),
        }),
    }
}

impl Driver {
    pub async fn start() -> Driver {
        let backend = Backend::start();
        let (config, socket) = (configure(&backend).await, backend.path("csi.sock"));
        let (stop, stopped) = oneshot::channel();
        let stopped = async { drop(stopped.await) };
        let ended = tokio::spawn(nacre_csi::serve(config, backend.volumes.clone(), stopped));
        while !socket.exists() {
            assert!(!ended.is_finished(), "the driver ended");
            tokio::task::yield_now().await;
        }
        Driver { channel: connect(&socket).connect_lazy(), backend, stop, ended }
    }

    /// `None` where nobody may mount anything.
    pub async fn mounting() -> Option<Driver> {
        if !rustix::process::geteuid().is_root() {
            eprintln!("skipped: only root can mount");
            return None;
        }
        Some(Driver::start().await)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.backend.path(name)
    }

    /// Makes the volumes fall silent, as if their cluster were gone, or speak again.
    pub fn silence(&self, silent: bool) {
        self.backend.silence(silent);
    }

    /// Calls `Service/Method`.
    pub async fn call<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: impl Message + Default + 'static,
    ) -> Result<A, Status> {
        call(&self.channel, &format!("/csi.v1.{method}"), request).await
    }

    pub async fn create(&self, name: &str) -> Volume {
        self.make(named(name)).await.unwrap()
    }

    pub async fn make(&self, request: CreateVolumeRequest) -> Result<Volume, Status> {
        let made: CreateVolumeResponse = self.call("Controller/CreateVolume", request).await?;
        Ok(made.volume.unwrap())
    }

    pub async fn stage(&self, volume: &Volume, usage: VolumeCapability) -> Result<(), Status> {
        let request = NodeStageVolumeRequest {
            volume_id: volume.volume_id.clone(),
            staging_target_path: self.text("staged"),
            volume_capability: Some(usage),
            volume_context: volume.volume_context.clone(),
            publish_context: Map::new(),
        };
        self.call::<NodeStageVolumeResponse>("Node/NodeStageVolume", request).await.map(drop)
    }

    pub async fn publish(
        &self,
        volume: &Volume,
        usage: VolumeCapability,
        target: &str,
        readonly: bool,
    ) -> Result<(), Status> {
        let request = NodePublishVolumeRequest {
            volume_id: volume.volume_id.clone(),
            staging_target_path: self.text("staged"),
            target_path: self.text(target),
            volume_capability: Some(usage),
            readonly,
        };
        self.call::<NodePublishVolumeResponse>("Node/NodePublishVolume", request).await.map(drop)
    }

    pub async fn unpublish(&self, volume: &Volume, target: &str) -> Result<(), Status> {
        let request = NodeUnpublishVolumeRequest {
            volume_id: volume.volume_id.clone(),
            target_path: self.text(target),
        };
        let done = self.call::<NodeUnpublishVolumeResponse>("Node/NodeUnpublishVolume", request);
        done.await.map(drop)
    }

    pub async fn unstage(&self, volume: &Volume) -> Result<(), Status> {
        let request = NodeUnstageVolumeRequest {
            volume_id: volume.volume_id.clone(),
            staging_target_path: self.text("staged"),
        };
        self.call::<NodeUnstageVolumeResponse>("Node/NodeUnstageVolume", request).await.map(drop)
    }

    pub async fn delete(&self, volume: &Volume) -> Result<(), Status> {
        let request = DeleteVolumeRequest { volume_id: volume.volume_id.clone() };
        self.call::<DeleteVolumeResponse>("Controller/DeleteVolume", request).await.map(drop)
    }

    pub async fn stats(
        &self,
        volume: &Volume,
        path: &str,
    ) -> Result<NodeGetVolumeStatsResponse, Status> {
        let request = NodeGetVolumeStatsRequest {
            volume_id: volume.volume_id.clone(),
            volume_path: self.text(path),
            staging_target_path: String::new(),
        };
        self.call("Node/NodeGetVolumeStats", request).await
    }

    pub fn text(&self, name: &str) -> String {
        self.path(name).to_str().unwrap().to_string()
    }

    /// Ends the driver as its supervisor would.
    pub async fn stop(self) {
        self.stop.send(()).unwrap();
        drop(self.channel);
        self.ended.await.unwrap().unwrap();
        assert!(!self.backend.path("csi.sock").exists());
    }
}

pub fn connect(socket: &Path) -> Endpoint {
    Endpoint::from_shared(format!("unix://{}", socket.display())).unwrap()
}

pub async fn call<A: Message + Default + 'static>(
    channel: &Channel,
    path: &str,
    request: impl Message + Default + 'static,
) -> Result<A, Status> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
    let path = path.parse().unwrap();
    Ok(client.unary(Request::new(request), path, ProstCodec::default()).await?.into_inner())
}

pub fn files(mode: Mode) -> VolumeCapability {
    let mount = MountVolume { fs_type: "ext4".into(), ..MountVolume::default() };
    capability(AccessType::Mount(mount), mode)
}

pub fn raw(mode: Mode) -> VolumeCapability {
    capability(AccessType::Block(BlockVolume {}), mode)
}

fn capability(access: AccessType, mode: Mode) -> VolumeCapability {
    VolumeCapability {
        access_type: Some(access),
        access_mode: Some(AccessMode { mode: mode as i32 }),
    }
}

pub fn named(name: &str) -> CreateVolumeRequest {
    CreateVolumeRequest {
        name: name.into(),
        capacity_range: Some(CapacityRange { required_bytes: BYTES, limit_bytes: 0 }),
        volume_capabilities: vec![files(Mode::SingleNodeWriter)],
        ..CreateVolumeRequest::default()
    }
}

/// The refusal's sentence, which must have this code.
#[track_caller]
pub fn refused<T>(answer: Result<T, Status>, code: Code) -> String {
    match answer {
        Ok(_) => panic!("not refused"),
        Err(status) => {
            assert_eq!(status.code(), code, "{status}");
            status.message().to_string()
        }
    }
}
