//! `nacre prometheus`: the configuration for a Prometheus server, and the metrics without one.

use crate::admin::Context;
use crate::output;
use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use nacre_admin::auth::GetOrCreate;
use nacre_client::Cluster;
use nacre_telemetry::metrics;
use nacre_types::EntityName;
use serde_json::{Value, json};
use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

const RULES: &str = include_str!("../../deploy/prometheus/nacre-rules.yml");

#[derive(Subcommand)]
pub enum PrometheusCommand {
    /// Print a complete Prometheus configuration for this cluster.
    ///
    /// It contains a token that can only read metrics; `nacre auth rm ENTITY` revokes it. The
    /// configuration refers to the cluster's CA certificate and to the alert rules, which this
    /// command writes to --dir.
    Config(ConfigArgs),
    /// Print the current metrics of all daemons and gateways. Works without a quorum.
    Metrics,
}

#[derive(Args)]
pub struct ConfigArgs {
    /// Directory for the CA certificate and the alert rules. Prometheus must be able to read it.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Entity that owns the token. It is created if necessary, and must have no capabilities.
    #[arg(long, default_value = "client.prometheus")]
    entity: EntityName,
}

impl PrometheusCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            PrometheusCommand::Config(args) => {
                output::print(context.format, &args.config(context)?, yaml);
            }
            PrometheusCommand::Metrics => {
                let fetch = async |cluster: Cluster| metrics::fetch(&cluster).await;
                let text = context.with_cluster(fetch)?;
                output::print(context.format, &json!({"text": text}), |_| text);
            }
        }
        Ok(())
    }
}

impl ConfigArgs {
    fn config(&self, context: &Context) -> anyhow::Result<Value> {
        let entity = &self.entity;
        ensure!(matches!(entity, EntityName::Client(_)), "--entity must be client.NAME");
        let dir = self.dir.canonicalize().ok().filter(|dir| dir.is_dir());
        let dir =
            dir.with_context(|| format!("--dir {} is not a directory", self.dir.display()))?;
        let dir = dir.to_str().context("the path of --dir must be valid UTF-8")?;
        let (issued, token) = context.with_cluster(async |cluster: Cluster| {
            let create = GetOrCreate { entity: entity.clone().into(), caps: None, csr: None };
            let issued = cluster.ask(&create).await?;
            ensure!(
                issued.entity.caps.is_empty(),
                "{entity} has capabilities, so revoking the token would also revoke its other \
                 credentials: name a new entity with --entity"
            );
            let token = metrics::fetch_token(&cluster, issued.entity.clone()).await?;
            Ok((issued, token))
        })?;
        let ca = format!("{dir}/nacre-ca-{:.8}.pem", issued.fsid);
        let rules = format!("{dir}/nacre-rules.yml");
        for (path, content) in [(&ca, issued.ca.as_str()), (&rules, RULES)] {
            write_new(Path::new(path), content)
                .with_context(|| format!("cannot write {path}: choose another --dir"))?;
        }
        // In Prometheus 2.42, service discovery has no default for the type.
        let authorization = json!({"type": "Bearer", "credentials": token});
        let tls = json!({"ca_file": ca});
        // Prometheus scrapes a target once, however many monitors list it.
        let discovery = issued.mons.iter().map(|mon| {
            let url = format!("https://{}/sd", mon.address);
            json!({
                "url": url,
                "refresh_interval": "15s",
                "authorization": authorization,
                "tls_config": tls,
            })
        });
        // Without static targets, a cluster that is down when Prometheus starts raises no alert.
        let addresses: Vec<_> = issued.mons.iter().map(|mon| &mon.address).collect();
        Ok(json!({
            "global": {"scrape_interval": "15s", "evaluation_interval": "15s"},
            "rule_files": [rules],
            "scrape_configs": [{
                "job_name": "nacre",
                "scheme": "https",
                "honor_labels": true,
                "authorization": authorization,
                "tls_config": tls,
                "static_configs": [{"targets": addresses, "labels": {"cluster": issued.fsid}}],
                "http_sd_configs": discovery.collect::<Value>(),
            }],
        }))
    }
}

/// Creates a file that everybody may read. An existing one may have been edited, and is kept.
fn write_new(path: &Path, content: &str) -> std::io::Result<()> {
    match File::create_new(path) {
        Ok(mut file) => {
            file.write_all(content.as_bytes())?;
            file.set_permissions(Permissions::from_mode(0o644))?;
            eprintln!("wrote {}", path.display());
        }
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        Err(_) if fs::read(path)? == content.as_bytes() => {}
        Err(_) => eprintln!(
            "warning: kept {}, which has other content. To replace it, delete it and repeat this \
             command",
            path.display()
        ),
    }
    Ok(())
}

/// Block-style YAML, with scalars before collections. Scalars are written as JSON, which YAML
/// includes.
fn yaml(value: &Value) -> String {
    let nested = |value| yaml(value).replace('\n', "\n  ");
    let mut entries: Vec<String> = match value {
        Value::Array(items) => items.iter().map(|item| format!("- {}", nested(item))).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| match value {
                Value::Array(_) | Value::Object(_) => format!("{key}:\n  {}", nested(value)),
                scalar => format!("{key}: {scalar}"),
            })
            .collect(),
        scalar => return scalar.to_string(),
    };
    entries.sort_by_key(|entry| (!entry.starts_with("job_name"), entry.contains('\n')));
    entries.join("\n")
}
