//! The messages about metrics between processes. The monitor that receives one answers it itself,
//! without a quorum.

use nacre_admin::Word;
use nacre_admin::auth::Entity;
use nacre_client::{Cluster, ErrorCode};
use nacre_metrics::{Samples, Source};
use nacre_types::EntityName;
use serde::{Deserialize, Serialize};

/// The `PgAdmin` command that asks an OSD for its [`Samples`].
pub const OSD_COMMAND: &str = "metrics";

#[derive(Serialize, Deserialize)]
#[serde(tag = "prefix")]
pub enum Command {
    #[serde(rename = "local metrics push")]
    Push(Report),
    /// From another monitor. The reply is a [`PeerReply`].
    #[serde(rename = "local metrics peer")]
    Peer { with_monitor: bool, with_samples: bool },
    /// The reply is the text of all metrics.
    #[serde(rename = "local metrics show")]
    Show,
    /// The reply is the scrape token of the entity that was created at that time.
    #[serde(rename = "local metrics token")]
    Token { entity: Word<EntityName>, created_ms: u64 },
}

impl Command {
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("it has no maps")
    }
}

/// What a process claims about itself.
#[derive(Clone, Serialize, Deserialize)]
pub struct Report {
    pub source: Source,
    /// The same after a restart.
    pub name: String,
    /// Random, and different after a restart.
    pub instance: u64,
    /// `None` when the process exits in order.
    pub samples: Option<Samples>,
}

/// A report as a monitor has it.
#[derive(Serialize, Deserialize)]
pub struct Received {
    /// From the sender's certificate.
    pub entity: String,
    pub age_ms: u64,
    pub report: Report,
}

/// When any monitor last heard from a process of this name.
#[derive(Serialize, Deserialize)]
pub struct LastReport {
    pub entity: String,
    pub daemon: String,
    pub age_ms: u64,
    pub has_exited: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct PeerReply {
    pub liveness: Vec<LastReport>,
    pub reports: Vec<Received>,
    pub own: Samples,
    pub cluster: Samples,
}

/// All metrics of the cluster, in Prometheus's text format.
pub async fn fetch(cluster: &Cluster) -> anyhow::Result<String> {
    ask(cluster, &Command::Show).await
}

pub async fn fetch_token(cluster: &Cluster, entity: Entity) -> anyhow::Result<String> {
    ask(cluster, &Command::Token { entity: entity.entity, created_ms: entity.created_ms }).await
}

async fn ask(cluster: &Cluster, command: &Command) -> anyhow::Result<String> {
    match cluster.command(command.to_json(), "").await {
        Err(error) if error.code == ErrorCode::InvalidArgument => {
            anyhow::bail!("this monitor's release has no metrics: upgrade all monitors ({error})")
        }
        reply => Ok(String::from_utf8(reply?.output.into())?),
    }
}
