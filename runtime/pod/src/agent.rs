//! The node agent: it scans the disks and the data directory, and serves the latest report.
//!
//! Each disk is probed by a thread of its own, so that one that hangs does not hide the others.
//! The agent writes nothing unless it is started with `--destroy`.

use super::environment::Address;
use super::{data_dir, disks};
use anyhow::{Context as _, ensure};
use clap::Args;
use nacre_operator::render::STORAGE_VARIABLE;
use nacre_operator::report::{Disk, DiskState, NodeReport};
use nacre_operator::resources::StorageSpec;
use nacre_runtime::disk::BlockDevice;
use nacre_runtime::driver::block_on;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const SCAN_PERIOD: Duration = Duration::from_secs(2);
/// An unused disk to which this node has not written is read again after this time.
const REPROBE_AFTER: Duration = Duration::from_secs(60);
/// A disk may have to spin up. After this time it is reported as unusable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct AgentArgs {
    /// The node's data directory.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Name of the node.
    #[arg(long, env = "NODE_NAME")]
    node: String,
    /// Erase this node's OSDs and monitors of the cluster with this id, once they have stopped.
    #[arg(long, value_name = "FSID")]
    destroy: Option<uuid::Uuid>,
    /// The cluster's `spec.storage` as JSON, for the partitions and logical volumes that it names.
    #[arg(long, value_name = "JSON", env = STORAGE_VARIABLE)]
    storage: Option<String>,
    #[command(flatten)]
    address: Address,
}

impl AgentArgs {
    pub fn run(self) -> anyhow::Result<()> {
        let storage: StorageSpec = serde_json::from_str(self.storage.as_deref().unwrap_or("{}"))?;
        let named = storage.named_disks(&self.node).map(Into::into).collect();
        let (address, mut probes) = (self.address.socket(), Probes(BTreeMap::new(), named));
        let (sender, latest) = watch::channel(self.scan(&mut probes));
        let scan = move || {
            loop {
                std::thread::sleep(SCAN_PERIOD);
                sender.send_replace(self.scan(&mut probes));
            }
        };
        std::thread::Builder::new().name("scan".into()).spawn(scan)?;
        let send = |mut stream: TcpStream, _| {
            let json = serde_json::to_vec(&*latest.borrow()).expect("a report has no maps");
            // The operator asks again.
            async move { _ = tokio::time::timeout(SEND_TIMEOUT, stream.write_all(&json)).await }
        };
        let mut scans = latest.clone();
        block_on(async {
            let listener = TcpListener::bind(address).await;
            let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
            tokio::select! {
                () = nacre_http::accept(listener, send) => Ok(()),
                _ = scans.wait_for(|_| false) => Err(anyhow::anyhow!("the disk scan has stopped")),
            }
        })?
    }

    fn scan(&self, probes: &mut Probes) -> NodeReport {
        let mut report =
            NodeReport { node: self.node.clone(), disks: probes.scan(), ..NodeReport::default() };
        if let Some(fsid) = self.destroy.map(|fsid| fsid.to_string()) {
            match self.destroy(&fsid, &report.disks).and_then(|()| probes.check_all_respond()) {
                Ok(()) => report.destroyed = Some(fsid),
                Err(error) => report.error = Some(nacre_console::sentence(&error)),
            }
            report.disks = probes.scan();
        }
        match data_dir::describe(&self.data_dir) {
            Ok(data_dir) => report.data_dir = data_dir,
            Err(error) => report.error = Some(nacre_console::sentence(&error)),
        }
        report
    }

    /// Erases all that it can, and returns the first failure.
    fn destroy(&self, cluster: &str, all: &[Disk]) -> anyhow::Result<()> {
        let mut outcome = data_dir::destroy(&self.data_dir, cluster);
        for disk in all {
            if matches!(&disk.state, DiskState::Osd { fsid, .. } if fsid == cluster) {
                outcome = outcome.and(disks::destroy(Path::new(&disk.path), cluster));
            }
        }
        outcome
    }
}

/// The latest probe of each disk, and the names that the spec gives for this node.
struct Probes(BTreeMap<BlockDevice, Probe>, Vec<String>);

impl Probes {
    fn scan(&mut self) -> Vec<Disk> {
        let all = disks::all(&self.1);
        let named = Vec::from_iter(self.1.iter().filter_map(|name| disks::at(name)));
        let is_listed = |device: &BlockDevice| !disks::is_part(device) || named.contains(device);
        self.0.retain(|device, probe| all.contains_key(device) && probe.is_current(device));
        for device in all.keys() {
            self.0.entry(device.clone()).or_insert_with(|| Probe::start(device, is_listed(device)));
        }
        let disks = all.into_iter().zip(self.0.values_mut()).map(|((device, links), probe)| {
            let path = device.path().display().to_string();
            let id = links.first().unwrap_or(&path).clone();
            let disk =
                Disk { id, path, links, size_bytes: device.size_bytes(), state: probe.wait() };
            (is_listed(&device) || matches!(disk.state, DiskState::Osd { .. })).then_some(disk)
        });
        disks.flatten().collect()
    }

    fn check_all_respond(&self) -> anyhow::Result<()> {
        for (device, probe) in &self.0 {
            ensure!(
                probe.state.is_some(),
                "{} does not respond, and may hold an OSD: repair or disconnect it",
                device.path().display()
            );
        }
        Ok(())
    }
}

struct Probe {
    started: Instant,
    fingerprint: Vec<String>,
    result: Receiver<DiskState>,
    /// `None` while its thread runs.
    state: Option<DiskState>,
}

impl Probe {
    fn start(device: &BlockDevice, is_listed: bool) -> Probe {
        let (fingerprint, device, (sender, result)) =
            (fingerprint(device), device.clone(), channel());
        std::thread::spawn(move || match is_listed || disks::has_osd(&device) {
            true => sender.send(disks::probe(&device, false)),
            false => sender.send(DiskState::Unusable("the spec does not name it".into())),
        });
        Probe { started: Instant::now(), fingerprint, result, state: None }
    }

    fn is_current(&self, device: &BlockDevice) -> bool {
        match self.state {
            None => true,
            // These are cheap to probe, and a user can release a disk without writing to it.
            Some(DiskState::InUse(_) | DiskState::Osd { .. }) => false,
            Some(_) => {
                self.started.elapsed() < REPROBE_AFTER && self.fingerprint == fingerprint(device)
            }
        }
    }

    fn wait(&mut self) -> DiskState {
        let silent = DiskState::Unusable("it does not respond to reads".into());
        match self.result.recv_timeout(PROBE_TIMEOUT.saturating_sub(self.started.elapsed())) {
            Ok(state) => self.state.insert(state).clone(),
            Err(RecvTimeoutError::Disconnected) => self.state.get_or_insert(silent).clone(),
            Err(RecvTimeoutError::Timeout) => self.state.clone().unwrap_or(silent),
        }
    }
}

/// Changes when the disk is replaced or resized, or when this node writes to it.
fn fingerprint(device: &BlockDevice) -> Vec<String> {
    /// The columns of `stat` that count written and discarded sectors.
    const COLUMNS: [usize; 2] = [6, 13];
    let stat = device.attribute("stat").unwrap_or_default();
    let counters = COLUMNS.map(|column| stat.split_whitespace().nth(column).map(String::from));
    let attributes = ["diskseq", "size", "ro"].map(|name| device.attribute(name));
    counters.into_iter().chain(attributes).flatten().collect()
}
