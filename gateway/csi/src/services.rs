//! Which function answers which call: the whole protocol in one table.

use crate::calls::{Answer, Calls};
use crate::controller::Controller;
use crate::extensions::{identity, metadata, replication};
use crate::identity::Identity;
use crate::node::Node;
use crate::refused::Refused;
use crate::registration::Registration;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use std::sync::Arc;
use tonic::Code;

/// The services of one socket. Calls of those that are absent are refused as not implemented.
#[derive(Default)]
pub(crate) struct Services {
    pub calls: Calls,
    pub identity: Option<Arc<Identity>>,
    pub controller: Option<Arc<Controller>>,
    pub node: Option<Arc<Node>>,
    pub registration: Option<Arc<Registration>>,
}

impl Services {
    /// The messages of a reply. In gRPC, a plain reply is a stream of one message.
    pub async fn reply(
        &self,
        path: &str,
        request: Bytes,
    ) -> Result<BoxStream<'static, Answer>, Refused> {
        match (path.strip_prefix(metadata::SERVICE), &self.controller) {
            (Some(method), Some(controller)) => metadata::stream(controller, method, request).await,
            _ => Ok(stream::iter([Ok(self.answer(path, request).await?)]).boxed()),
        }
    }

    /// Carries out the call at a gRPC path, `/SERVICE/METHOD`. Request and answer are encoded
    /// messages; an unknown call is `Unimplemented`.
    pub async fn answer(&self, path: &str, request: Bytes) -> Answer {
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let unknown = || Err(Refused::new(Code::Unimplemented, format!("no call {path:.200}")));
        match service {
            "csi.v1.Identity" => {
                let calls = self.calls.to(&self.identity, method, request);
                match method {
                    "GetPluginInfo" => calls.quick(Identity::info).await,
                    "GetPluginCapabilities" => calls.quick(Identity::capabilities).await,
                    "Probe" => calls.quick(Identity::probe).await,
                    _ => unknown(),
                }
            }
            "csi.v1.Controller" => {
                let calls = self.calls.to(&self.controller, method, request);
                match method {
                    "ControllerGetCapabilities" => calls.quick(Controller::capabilities).await,
                    "CreateVolume" => calls.run(Controller::create_volume).await,
                    "DeleteVolume" => calls.run(Controller::delete_volume).await,
                    "ControllerPublishVolume" => calls.run(Controller::publish_volume).await,
                    "ControllerUnpublishVolume" => calls.run(Controller::unpublish_volume).await,
                    "ValidateVolumeCapabilities" => {
                        calls.run(Controller::validate_capabilities).await
                    }
                    "ListVolumes" => calls.run(Controller::list_volumes).await,
                    "ControllerGetVolume" => calls.run(Controller::get_volume).await,
                    "GetCapacity" => calls.run(Controller::capacity).await,
                    "CreateSnapshot" => calls.run(Controller::create_snapshot).await,
                    "DeleteSnapshot" => calls.run(Controller::delete_snapshot).await,
                    "GetSnapshot" => calls.run(Controller::get_snapshot).await,
                    "ListSnapshots" => calls.run(Controller::list_snapshots).await,
                    "ControllerExpandVolume" => calls.run(Controller::expand_volume).await,
                    "ControllerModifyVolume" => calls.run(Controller::modify_volume).await,
                    _ => unknown(),
                }
            }
            "csi.v1.GroupController" => {
                let calls = self.calls.to(&self.controller, method, request);
                match method {
                    "GroupControllerGetCapabilities" => {
                        calls.quick(Controller::group_capabilities).await
                    }
                    "CreateVolumeGroupSnapshot" => calls.run(Controller::create_group).await,
                    "GetVolumeGroupSnapshot" => calls.run(Controller::get_group).await,
                    "DeleteVolumeGroupSnapshot" => calls.run(Controller::delete_group).await,
                    _ => unknown(),
                }
            }
            "csi.v1.Node" => {
                let calls = self.calls.to(&self.node, method, request);
                match method {
                    "NodeGetCapabilities" => calls.quick(Node::capabilities).await,
                    "NodeGetInfo" => calls.quick(Node::info).await,
                    "NodeStageVolume" => {
                        let encoded = calls.encoded();
                        calls.run(|node, request| node.stage(request, encoded)).await
                    }
                    "NodeUnstageVolume" => calls.run(Node::unstage).await,
                    "NodePublishVolume" => {
                        let encoded = calls.encoded();
                        calls.run(|node, request| node.publish(request, encoded)).await
                    }
                    "NodeUnpublishVolume" => calls.run(Node::unpublish).await,
                    "NodeExpandVolume" => calls.run(Node::expand).await,
                    "NodeGetVolumeStats" => calls.run(Node::stats).await,
                    _ => unknown(),
                }
            }
            "identity.Identity" if method == "GetCapabilities" => {
                self.calls.to(&self.controller, method, request).quick(identity::capabilities).await
            }
            "identity.Identity" => {
                let calls = self.calls.to(&self.identity, method, request);
                match method {
                    "GetIdentity" => calls.quick(Identity::info).await,
                    "Probe" => calls.quick(Identity::probe).await,
                    _ => unknown(),
                }
            }
            "replication.Controller" => {
                let calls = self.calls.to(&self.controller, method, request);
                match method {
                    "EnableVolumeReplication" => calls.run(replication::enable).await,
                    "DisableVolumeReplication" => calls.run(replication::disable).await,
                    "PromoteVolume" => calls.run(replication::promote).await,
                    "DemoteVolume" => calls.run(replication::demote).await,
                    "ResyncVolume" => calls.run(replication::resync).await,
                    "GetVolumeReplicationInfo" => calls.run(replication::info).await,
                    _ => unknown(),
                }
            }
            "pluginregistration.Registration" => {
                let calls = self.calls.to(&self.registration, method, request);
                match method {
                    "GetInfo" => calls.quick(Registration::info).await,
                    "NotifyRegistrationStatus" => calls.quick(Registration::notify).await,
                    _ => unknown(),
                }
            }
            _ => unknown(),
        }
    }
}
