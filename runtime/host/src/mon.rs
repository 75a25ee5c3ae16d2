//! `nacre mon`: the monitors of a running cluster, and the directories of a new one's.

use super::force_quorum;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use nacre_admin::mon::{Add, Added, Dump, Rm, Stat};
use nacre_client::{ErrorCode, OpError};
use nacre_console::auth::all_caps;
use nacre_console::{Context, auth, output};
use nacre_daemon::Settings;
use nacre_mon::{Bootstrap, Mon};
use nacre_procedures::mon_removal;
use nacre_runtime::kv::MonStore;
use nacre_runtime::tls::{ClusterCa, Credentials, MonAddress, Validity};
use nacre_types::EntityName;
use rustix::fs::Mode;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Certificates of entities; the cluster's own lasts longer.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(10 * 365 * 86_400);

#[derive(Subcommand)]
pub enum MonCommand {
    /// Show the monitors, the quorum and the leader.
    Stat,
    /// Show the monmap: the monitors' names and addresses.
    Dump,
    /// Add a monitor to the cluster and create its directory.
    ///
    /// Start the monitor with `nacre daemon mon`.
    Add {
        /// Name and address of the monitor, as NAME=IP:PORT or NAME=HOST:PORT.
        #[arg(value_parser = named_address)]
        mon: (String, SocketAddr),
        /// Directory to create. Copy it to the monitor's host if that is another one.
        #[arg(long, value_name = "D")]
        dir: PathBuf,
    },
    /// Remove a monitor from the monmap.
    Rm {
        /// Monitor name, such as `a` for mon.a.
        name: String,
        /// A second monitor to remove, to go from three to one or from five to three. Two monitors
        /// stop when either fails.
        second: Option<String>,
    },
    /// Make a stopped monitor the only one, after a majority of them is lost permanently.
    ///
    /// Run it on the surviving monitor's host, while the OSDs run: it takes the newest osdmap from
    /// them. Afterwards, start the monitor and add new ones.
    ForceQuorum(force_quorum::ForceQuorumArgs),
    /// Encrypt a stopped monitor's secrets with a passphrase, a TPM, or OpenBao or Vault.
    Seal(crate::sealing::SealArgs),
    /// Give a sealed monitor the passphrase that it waits for.
    Unlock(crate::sealing::UnlockArgs),
    /// Create a new cluster's CA, monitor directories and administrator's credential.
    ///
    /// Starts no daemons. Use this in place of `nacre init` when your own tooling deploys them.
    Bootstrap(BootstrapArgs),
}

#[derive(Args)]
pub struct BootstrapArgs {
    /// Name and address of a monitor. Give 1, 3 or 5.
    #[arg(long = "mon", value_name = "NAME=IP:PORT", required = true, value_parser = named_address)]
    mons: Vec<(String, SocketAddr)>,
    /// Directory in which to create admin.nacre and each monitor's mon.NAME. Copy each mon.NAME to
    /// its host.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

fn named_address(text: &str) -> Result<(String, SocketAddr), String> {
    let (name, address) =
        text.split_once('=').ok_or("write NAME=IP:PORT, for example a=10.0.0.1:6789")?;
    let entity = format!("mon.{name}").parse::<EntityName>().map_err(|e| e.to_string())?;
    let address = crate::address::parse_endpoint(address)?;
    if address.port() == 0 || address.ip().is_unspecified() {
        return Err(format!(
            "{entity} cannot use {address}: a monitor needs a specific IP and a fixed port"
        ));
    }
    Ok((name.into(), address))
}

impl MonCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            MonCommand::Stat => context.run(&Stat {}),
            MonCommand::Dump => context.run(&Dump {}),
            MonCommand::Add { mon: (name, address), dir } => add(context, &name, address, &dir),
            MonCommand::Rm { name, second: None } => context.run(&Rm { name }),
            MonCommand::Rm { name, second: Some(second) } => {
                mon_removal::remove_pair(context, [name, second])
            }
            MonCommand::ForceQuorum(args) => force_quorum::run(context, &args),
            MonCommand::Seal(args) => args.run(context),
            MonCommand::Unlock(args) => args.run(),
            MonCommand::Bootstrap(args) => {
                let count = args.mons.len();
                let mons: BTreeMap<String, String> = args
                    .mons
                    .into_iter()
                    .map(|(name, address)| (name, address.to_string()))
                    .collect();
                anyhow::ensure!(mons.len() == count, "each monitor needs a unique name");
                anyhow::ensure!(
                    matches!(count, 1 | 3 | 5),
                    "the number of monitors must be 1, 3 or 5, not {count}"
                );
                std::fs::create_dir_all(&args.out)
                    .with_context(|| format!("cannot create {}", args.out.display()))?;
                let admin_path = args.out.join("admin.nacre");
                anyhow::ensure!(
                    !admin_path.exists(),
                    "{} exists: this directory already has a cluster's files",
                    admin_path.display()
                );
                let admin = bootstrap(&mons, &|name| args.out.join(format!("mon.{name}")))?;
                admin.save(&admin_path)?;
                println!("cluster {}", admin.fsid);
                for name in mons.keys() {
                    let dir = args.out.join(format!("mon.{name}"));
                    println!("start on its host: nacre daemon mon --dir {}", dir.display());
                }
                eprintln!(
                    "once a monitor runs, save recovery.key from its directory outside the cluster"
                );
                println!("then: export NACRE_CLUSTER={}", admin_path.display());
                Ok(())
            }
        }
    }
}

/// Makes the CA, the monitors' directories and the administrator's credentials of a new cluster.
pub fn bootstrap(
    mons: &BTreeMap<String, String>,
    dir_of: &dyn Fn(&str) -> PathBuf,
) -> anyhow::Result<Credentials> {
    let fsid = uuid::Uuid::new_v4().to_string();
    let ca = ClusterCa::create(&fsid)?;
    let monitors: Vec<MonAddress> = mons
        .iter()
        .map(|(name, address)| MonAddress { name: name.clone(), address: address.clone() })
        .collect();
    let issue = |entity: EntityName| -> anyhow::Result<Credentials> {
        let (cert_pem, key_pem) = ca.issue(&entity, Validity::lasting(CERTIFICATE_LIFETIME))?;
        Ok(Credentials {
            fsid: fsid.clone(),
            entity,
            monitors: monitors.clone(),
            ca_pem: ca.certificate_pem().to_string(),
            cert_pem,
            key_pem,
        })
    };
    let first = first_state(&ca, mons, now_ms());
    for (name, address) in mons {
        let dir = dir_of(name);
        anyhow::ensure!(!dir.exists(), "{} exists already", dir.display());
        let writes = Mon::bootstrap_writes(name, &first)?;
        make_mon_dir(&dir, &issue(EntityName::Mon(name.clone()))?, address.parse()?, writes)?;
    }
    issue(EntityName::Client("admin".into()))
}

/// The state from which all monitors of a new cluster start.
pub fn first_state(ca: &ClusterCa, mons: &BTreeMap<String, String>, created_ms: u64) -> Bootstrap {
    let all = all_caps();
    let mut entities = BTreeMap::from([(EntityName::Client("admin".into()), all.clone())]);
    entities.extend(mons.keys().map(|name| (EntityName::Mon(name.clone()), all.clone())));
    Bootstrap {
        fsid: ca.fsid().into(),
        mons: mons.clone(),
        entities,
        ca_key_pem: ca.key_pem().to_string(),
        ca_cert_pem: ca.certificate_pem().to_string(),
        settings: BTreeMap::new(),
        failure_domain: "host".into(),
        created_ms,
    }
}

fn add(context: &Context, name: &str, address: SocketAddr, dir: &Path) -> anyhow::Result<()> {
    let monitors: Vec<String> =
        context.ask(&Dump {})?.mons.into_iter().map(|mon| mon.addr).collect();
    crate::address::check_family(address.ip(), &monitors)?;
    let added = add_monitor(context, name, address, dir)?;
    output::print(context.format, &serde_json::to_value(&added)?, |_| {
        format!("mon.{name} is added; start it with: nacre daemon mon --dir {}", dir.display())
    });
    Ok(())
}

/// Adds a monitor and makes its directory; what the monitors say of it. The key comes first: a
/// monmap that names a monitor nobody can start would only cost the quorum a member.
pub fn add_monitor(
    context: &Context,
    name: &str,
    address: SocketAddr,
    dir: &Path,
) -> anyhow::Result<Added> {
    anyhow::ensure!(!dir.exists(), "{} exists already", dir.display());
    let entity = EntityName::Mon(name.to_string());
    let credentials = auth::issue(context, &entity, all_caps())?;
    let (order, mut tries) = (Add { name: name.into(), address: address.to_string() }, 0..20);
    // The monitor of another host may be joining at the same time.
    let is_busy = |error: &OpError| error.code == ErrorCode::Busy;
    let added = loop {
        match context.ask(&order) {
            Err(error) if error.downcast_ref().is_some_and(is_busy) && tries.next().is_some() => {
                std::thread::sleep(std::time::Duration::from_millis(250));
            }
            reply => break reply?,
        }
    };
    let monmap = added.monmap().context("the monmap in the monitors' reply is malformed")?;
    make_mon_dir(dir, &credentials, address, Mon::join_writes(name, &monmap)?)?;
    Ok(added)
}

pub fn make_mon_dir(
    dir: &Path,
    credentials: &Credentials,
    listen: SocketAddr,
    writes: Vec<nacre_mon::Write>,
) -> anyhow::Result<()> {
    // The key of the cluster's CA lies in the store: nobody but the owner may use the directory, or
    // a file in it.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    Settings::new(listen).save(dir)?;
    let mut store = MonStore::create(&dir.join("store"))?;
    store.write(writes.into_iter().map(|write| (write.key, write.value)), true)?;
    // Last: a directory with credentials is complete.
    credentials.save(&dir.join("keyring.nacre"))?;
    Ok(std::fs::File::open(dir.join(".."))?.sync_all()?)
}

fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}
