//! `nacre explain`: why something is stuck, and what to do about it.

use super::Context;
use crate::output;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use nacre_client::Cluster;
use nacre_client::fs::admin::find_tree;
use nacre_explain::{Operation, Question, explain, explain_file};
use nacre_maps::Fence;
use nacre_types::{EntityName, OsdId, PgId};

#[derive(Subcommand)]
pub enum ExplainCommand {
    /// Explain why a PG is not active or not clean.
    Pg {
        /// PG ID, such as 1.0.
        pg: PgId,
    },
    /// Explain why an OSD is down, unresponsive, slow, full or out.
    Osd {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
    },
    /// Explain why a request is stuck or refused.
    Op(OpArgs),
    /// Explain why the monitors do not reply to commands.
    Mon,
    /// Show a file's server, holders, locks, quotas and objects, and why it is blocked.
    Fs(FsArgs),
    /// Show which statement of which policy allows or denies an S3 request.
    S3(super::s3::explain::Args),
}

#[derive(Args)]
pub struct FsArgs {
    /// File system name, or FS/NAME for a subvolume.
    fs: String,
    /// Path from the root of the file system or subvolume, without the mount point.
    path: String,
    /// Look for the path in this subvolume.
    #[arg(long, value_name = "NAME")]
    subvolume: Option<String>,
}

#[derive(Args)]
pub struct OpArgs {
    /// POOL/OBJECT, or a request ID such as 4f1c:12. Default: the request that has waited longest.
    what: Option<String>,
    /// Namespace of the object.
    #[arg(long, default_value = "")]
    namespace: String,
    /// Check access to the object with this entity's capabilities, such as client.k8s.
    #[arg(long = "as", value_name = "ENTITY")]
    entity: Option<EntityName>,
    /// Check whether this client instance is fenced. Name it as `nacre osd blocklist ls` does.
    #[arg(long, value_name = "client.NAME:NUMBER")]
    client: Option<Fence>,
}

impl ExplainCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let question = match self {
            ExplainCommand::Pg { pg } => Question::Pg(pg),
            ExplainCommand::Osd { osd } => Question::Osd(osd),
            ExplainCommand::Mon => Question::Monitors,
            ExplainCommand::Op(args) => args.question()?,
            ExplainCommand::S3(args) => return args.run(context),
            ExplainCommand::Fs(args) => return args.run(context),
        };
        let mut answer = context
            .with_cluster(async |cluster: Cluster| Ok(explain(&cluster, &question).await))?;
        for step in &mut answer.steps {
            if let (Some(daemon), Some(credentials)) = (&step.starts, &context.cluster)
                && let Some(command) = nacre_dev::start_command(credentials, daemon)
            {
                (step.text, step.command) = (format!("start {daemon}"), Some(command));
            }
        }
        output::print(context.format, &answer.to_json(), |_| answer.to_string());
        Ok(())
    }
}

impl FsArgs {
    fn run(self, context: &Context) -> anyhow::Result<()> {
        let answer = context.with_cluster(async |cluster: Cluster| {
            let (tree, name) = find_tree(&cluster, &self.fs, self.subvolume.as_deref()).await?;
            Ok(explain_file(&cluster, tree, &name, &self.path).await?)
        })?;
        output::print(context.format, &answer.to_json(), |_| answer.to_string());
        Ok(())
    }
}

impl OpArgs {
    fn question(self) -> anyhow::Result<Question> {
        let Some(what) = self.what else { return Ok(Question::AnyOperation) };
        let Some((pool, object)) = what.split_once('/') else {
            what.split_once(':').with_context(|| {
                format!("'{what}' is neither POOL/OBJECT nor a request's id like 4f1c:12")
            })?;
            return Ok(Question::Request(what));
        };
        anyhow::ensure!(!pool.is_empty() && !object.is_empty(), "write POOL/OBJECT, not '{what}'");
        Ok(Question::Operation(Operation {
            pool: pool.into(),
            namespace: self.namespace,
            object: object.into(),
            entity: self.entity,
            client: self.client,
        }))
    }
}
