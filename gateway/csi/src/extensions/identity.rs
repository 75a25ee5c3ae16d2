//! csi-addons' `identity.Identity`. Its other calls have the same messages as CSI's.

use crate::controller::Controller;
use crate::refused::Refused;
use std::sync::Arc;

const CONTROLLER_SERVICE: i32 = 1;
const VOLUME_REPLICATION: i32 = 1;

#[derive(prost::Message)]
pub struct Capabilities {
    #[prost(message, repeated, tag = "1")]
    capabilities: Vec<Capability>,
}

/// One field is set. Each is a message whose only field is a number.
#[derive(prost::Message)]
struct Capability {
    #[prost(message, optional, tag = "1")]
    service: Option<i32>,
    #[prost(message, optional, tag = "4")]
    replication: Option<i32>,
}

pub async fn capabilities(controller: Arc<Controller>, (): ()) -> Result<Capabilities, Refused> {
    super::copies(&*controller.volumes)?;
    let capabilities = vec![
        Capability { service: Some(CONTROLLER_SERVICE), replication: None },
        Capability { service: None, replication: Some(VOLUME_REPLICATION) },
    ];
    Ok(Capabilities { capabilities })
}
