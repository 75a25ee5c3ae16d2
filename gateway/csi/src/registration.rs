//! The kubelet's plugin registration, without a registrar beside the driver.
//!
//! The kubelet watches a folder for sockets and asks each which driver it speaks for. It names the
//! socket's path, percent-encoded, as the authority of its request, which HTTP forbids in a host's
//! name but allows before an `@`. So the socket's name has one: without it every call of the
//! kubelet's would end as a protocol error.

use crate::proto::*;
use crate::refused::Refused;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The registration service.
pub(crate) struct Registration {
    pub driver: String,
    /// The driver's own socket.
    pub endpoint: PathBuf,
}

/// Where in the kubelet's folder a driver announces itself.
pub(crate) fn socket(folder: &Path, driver: &str) -> PathBuf {
    folder.join(format!("{driver}@registration.sock"))
}

impl Registration {
    /// Answers the kubelet's `GetInfo`: the driver's name, and the socket of its services.
    pub async fn info(self: Arc<Self>, _: InfoRequest) -> Result<PluginInfo, Refused> {
        Ok(PluginInfo {
            r#type: "CSIPlugin".into(),
            name: self.driver.clone(),
            endpoint: self.endpoint.display().to_string(),
            supported_versions: vec!["1.0.0".into()],
        })
    }

    /// The kubelet tries again by itself if it was not content.
    pub async fn notify(
        self: Arc<Self>,
        status: RegistrationStatus,
    ) -> Result<RegistrationStatusResponse, Refused> {
        if status.plugin_registered {
            tracing::info!(driver = self.driver, "registered with the kubelet");
        } else {
            let error: String = status.error.chars().take(1000).collect();
            tracing::error!(driver = self.driver, error, "the kubelet refuses the driver");
        }
        Ok(RegistrationStatusResponse {})
    }
}
