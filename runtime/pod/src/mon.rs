//! A monitor's pod. The monitor listens at the pod's address, and peers know it by its Service's.
//!
//! A monitor that started again from an empty store would have forgotten its votes. So the store is
//! created only from a seed, which the operator removes from the Secret afterwards. Because a
//! mounted Secret is updated late, a pod also never uses the seed after it has started a monitor.

use super::environment::{Address, Volumes};
use super::{data_dir, process, recovery};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_admin::mon::Dump;
use nacre_console::Context;
use nacre_daemon::Settings;
use nacre_host::force_quorum::announce;
use nacre_host::machine::lock_folder;
use nacre_host::mon::{first_state, make_mon_dir};
use nacre_maps::{MonInfo, MonMap};
use nacre_mon::{Mon, Write};
use nacre_operator::render::{KEYRING_KEY, MonSeed, RECOVERY_ORDER_KEY, Recovery, SEED_KEY};
use nacre_process::background::{DaemonName, Folder};
use nacre_runtime::kv::MonStore;
use nacre_runtime::reserve::release_if_full;
use nacre_runtime::tls::{ClusterCa, Credentials};
use nacre_types::{EntityName, Epoch};
use std::fs::File;
use std::path::PathBuf;

/// Exists in the run directory once this pod has started its monitor.
const STARTED_FILE: &str = "started";

#[derive(Args)]
pub struct MonArgs {
    /// The node's data directory, which contains the monitor's own.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    address: Address,
    #[command(flatten)]
    volumes: Volumes,
}

impl MonArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let (dir, _lock) = process::retry(|| self.prepare(context));
        process::supervise(process::daemon("mon", &dir)?)
    }

    /// Returns the monitor's directory, and a lock that keeps other pods out of it.
    fn prepare(&self, context: &Context) -> anyhow::Result<(PathBuf, File)> {
        let credentials = self.volumes.credentials()?;
        let EntityName::Mon(name) = &credentials.entity else {
            bail!("the Secret has the credential of {}, not of a monitor", credentials.entity);
        };
        let folder = Folder(self.data_dir.clone());
        for (other, fsid) in data_dir::monitors(&folder)? {
            ensure!(
                fsid == credentials.fsid,
                "this node's data directory contains mon.{other} of another cluster, {fsid}. Choose \
                 another dataDirHostPath, or empty the directory if that cluster is no longer needed"
            );
        }
        let dir = folder.dir(&DaemonName::Mon(name.clone()));
        let order = self.recovery_order()?;
        if !dir.try_exists()? {
            let (own, writes) = match &order {
                Some((order, _)) => {
                    recovery::rebuild(&self.volumes, order, name, &credentials.fsid)?
                }
                None => (credentials.clone(), self.first_writes(context, name, &credentials)?),
            };
            let (folder, _lock) = lock_folder(&self.data_dir)?;
            let partial = data_dir::clear_partial(&folder, &credentials.fsid)?;
            make_mon_dir(&partial, &own, self.address.socket(), writes)?;
            std::fs::rename(partial, &dir)?;
        }
        File::open(&self.data_dir)?.sync_all()?;
        File::create(self.volumes.run_dir.join(STARTED_FILE))?;
        let lock = File::open(&dir)?;
        lock.try_lock().with_context(|| format!("another pod is running mon.{name}"))?;
        if let Some((order, done)) = order {
            let own = Credentials::load(&dir.join(KEYRING_KEY))?;
            announce(&MonStore::open(&dir.join("store"))?, own, &recovery::moved(&order))?;
            File::create(done)?;
        }
        release_if_full(&dir);
        let own = credentials.monitors.iter().find(|mon| mon.name == *name);
        let (listen, advertise) = (self.address.socket(), own.map(|own| own.address.clone()));
        Settings { listen, advertise, ..Settings::load(&dir)? }.save(&dir)?;
        self.volumes.install_credentials(&dir)?;
        Ok((dir, lock))
    }

    /// An order that this pod has not carried out, and the file that marks it as done.
    fn recovery_order(&self) -> anyhow::Result<Option<(Recovery, PathBuf)>> {
        let Ok(json) = std::fs::read(self.volumes.secret_dir.join(RECOVERY_ORDER_KEY)) else {
            return Ok(None);
        };
        let order: Recovery = serde_json::from_slice(&json)?;
        let done = self.volumes.run_dir.join(format!("recovered-{}", order.id));
        Ok((!done.try_exists()?).then_some((order, done)))
    }

    fn first_writes(
        &self,
        context: &Context,
        name: &str,
        credentials: &Credentials,
    ) -> anyhow::Result<Vec<Write>> {
        let seed = self.volumes.secret_dir.join(SEED_KEY);
        ensure!(
            seed.try_exists()? && !self.volumes.run_dir.join(STARTED_FILE).try_exists()?,
            "mon.{name} has lost its directory, and must not start with an empty one. Restore the \
             directory, or wait: the operator replaces this monitor if the others have a quorum"
        );
        // The parser's errors quote the input, which contains a key.
        let parsed = serde_json::from_slice(&std::fs::read(&seed)?).ok();
        match parsed.with_context(|| format!("{} is not valid", seed.display()))? {
            MonSeed::First { mons, ca_key_pem, created_ms } => {
                let ca = ClusterCa::from_pem(&credentials.ca_pem, &ca_key_pem)?;
                Ok(Mon::bootstrap_writes(name, &first_state(&ca, &mons, created_ms))?)
            }
            MonSeed::Join => {
                let dump = self.volumes.ask(context, &Dump {})?;
                let last_raft_id = dump.mons.iter().map(|mon| mon.raft_id).max().unwrap_or(0);
                let mons = dump.mons.into_iter();
                let mons = mons
                    .map(|mon| (mon.name, MonInfo { address: mon.addr, raft_id: mon.raft_id }))
                    .collect();
                let map = MonMap { fsid: dump.fsid, epoch: Epoch(dump.epoch), mons, last_raft_id };
                Ok(Mon::join_writes(name, &map)?)
            }
        }
    }
}
