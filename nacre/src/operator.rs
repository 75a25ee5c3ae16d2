//! `nacre operator`: the Kubernetes operator, its resource definitions, and Rook's manifests.

mod administration;

use crate::admin::Context;
use crate::output::Format;
use anyhow::{Context as _, ensure};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use nacre_net::host::host_name;
use nacre_net::reactor::block_on;
use nacre_operator::render::csi;
use nacre_operator::resources::{self, Api};
use nacre_operator::run::{self, Options};
use nacre_process::log;
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use tokio::signal::unix::{SignalKind, signal};

const MANIFEST_BYTES_MAX: u64 = 16 << 20;

#[derive(Subcommand)]
pub enum OperatorCommand {
    /// Run the operator in the foreground.
    ///
    /// It manages one cluster in its namespace. The Helm chart and the manifests in deploy/ run
    /// this command in a pod.
    Run(Box<RunArgs>),
    /// Print the CustomResourceDefinitions as YAML.
    Crds {
        /// Print those of ceph.rook.io instead of nacre.io.
        #[arg(long)]
        rook: bool,
        /// Print the admission policies for them instead.
        #[arg(long)]
        policies: bool,
        /// Print those of objectbucket.io instead.
        #[arg(long, conflicts_with_all = ["rook", "policies"])]
        buckets: bool,
    },
    /// Withdraw the cluster's status and close its disruption budgets while the operator is down.
    ///
    /// The operator runs this beside the CSI controller.
    Deputy {
        /// Namespace of the operator.
        #[arg(long)]
        namespace: String,
        /// The operator has this option.
        #[arg(long)]
        rook: bool,
    },
    /// Convert Rook's resources and storage classes to Nacre's, and print them as YAML.
    ///
    /// A comment names each dropped field. This converts no data.
    Convert {
        /// YAML file, or `-` for standard input.
        file: PathBuf,
    },
}

#[derive(Args)]
pub struct RunArgs {
    /// Namespace of the operator and its cluster.
    #[arg(long, env = "NACRE_NAMESPACE", value_parser = NonEmptyStringValueParser::new())]
    namespace: String,
    /// Container image of the daemons, unless the cluster's spec names one.
    #[arg(long, env = "NACRE_IMAGE", value_parser = NonEmptyStringValueParser::new())]
    image: String,
    /// Also serve the resources of ceph.rook.io, and give objects Rook's names. This cannot be
    /// changed for an existing cluster.
    #[arg(long)]
    rook: bool,
    /// Root directory of the kubelets.
    #[arg(long, value_name = "DIR", default_value_t = csi::Options::default().kubelet_dir)]
    kubelet_dir: String,
    /// Image of the CSI provisioner.
    #[arg(long, value_name = "IMAGE", default_value_t = csi::Options::default().provisioner_image)]
    csi_provisioner_image: String,
    /// Image of the CSI resizer.
    #[arg(long, value_name = "IMAGE", default_value_t = csi::Options::default().resizer_image)]
    csi_resizer_image: String,
    /// Image of the CSI snapshotter.
    #[arg(long, value_name = "IMAGE", default_value_t = csi::Options::default().snapshotter_image)]
    csi_snapshotter_image: String,
    /// Image of the csi-addons sidecar, which VolumeReplication needs. Default: do not run it.
    #[arg(long, value_name = "IMAGE", env = "NACRE_CSI_ADDONS_IMAGE")]
    csi_addons_image: Option<String>,
    /// Image of the sidecar for changed block tracking. Default: do not run it.
    #[arg(long, value_name = "IMAGE", env = "NACRE_CSI_SNAPSHOT_METADATA_IMAGE")]
    csi_snapshot_metadata_image: Option<String>,
    /// Pull Secret for all pods that the operator creates; repeat for more.
    #[arg(long, value_name = "NAME")]
    image_pull_secret: Vec<String>,
}

impl OperatorCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        ensure!(matches!(context.format, Format::Human), "`nacre operator` has no JSON output");
        let yaml = match self {
            OperatorCommand::Run(args) => return args.run(),
            OperatorCommand::Deputy { namespace, rook } => {
                return until_terminated(run::run_deputy(&namespace, rook));
            }
            OperatorCommand::Crds { buckets: true, .. } => resources::bucket_crds_yaml()?,
            OperatorCommand::Crds { rook, policies, .. } => {
                let print = if policies { resources::policies_yaml } else { resources::crds_yaml };
                print(if rook { Api::Rook } else { Api::Nacre })?
            }
            OperatorCommand::Convert { file } => {
                convert(&file).with_context(|| format!("cannot convert {}", file.display()))?
            }
        };
        Ok(io::stdout().write_all(yaml.as_bytes())?)
    }
}

fn convert(file: &Path) -> anyhow::Result<String> {
    let input: Box<dyn Read> = match file.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(std::fs::File::open(file)?),
    };
    let mut input = input.take(MANIFEST_BYTES_MAX + 1);
    let yaml = nacre_os::text::read(&mut input)?;
    ensure!(input.limit() > 0, "it is larger than {} MiB", MANIFEST_BYTES_MAX >> 20);
    Ok(resources::convert(&yaml)?)
}

impl RunArgs {
    fn run(self) -> anyhow::Result<()> {
        ensure!(self.kubelet_dir.starts_with('/'), "--kubelet-dir must be an absolute path");
        let options = Options {
            namespace: self.namespace,
            pod: host_name(),
            image: self.image,
            rook: self.rook,
            csi: csi::Options {
                provisioner_image: self.csi_provisioner_image,
                resizer_image: self.csi_resizer_image,
                snapshotter_image: self.csi_snapshotter_image,
                kubelet_dir: self.kubelet_dir,
                ..csi::Options::default()
            },
        };
        let mut extensions = csi::Extensions::default();
        let given = |image: Option<String>| image.filter(|image| !image.is_empty());
        extensions.addons_image = given(self.csi_addons_image);
        extensions.snapshot_metadata_image = given(self.csi_snapshot_metadata_image);
        extensions.deputy_image = Some(options.image.clone());
        extensions.pull_secrets = self.image_pull_secret;
        until_terminated(run::run_with(options, extensions, &administration::Commands))
    }
}

fn until_terminated(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    crate::memory::disable_huge_pages();
    crate::memory::release_startup_code();
    log::start();
    block_on(async {
        // The first process of a container ignores signals that it does not handle.
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = work => result,
            _ = terminate.recv() => Ok(()),
        }
    })?
}
