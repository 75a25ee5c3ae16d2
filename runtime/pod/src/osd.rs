//! An OSD's pod. The OSD is a whole disk, which is found by its label and mounted only in the pod.
//!
//! The disk's owner is the node, where it starts without the monitors. It is opened exclusively for
//! formatting, for mounting and by the daemon, and a lock on the mounted directory covers the time
//! in between.

use super::environment::{Address, Volumes};
use super::{disks, process};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_admin::osd::{Dump, Osd, Tree};
use nacre_admin::status::Versions;
use nacre_console::Context;
use nacre_daemon::recovery_files::MONITORS_DIR_VARIABLE;
use nacre_daemon::{Lineage, Settings, admission};
use nacre_host::disks::{allows_reservations, relocate};
use nacre_host::machine::{Disk, check_whole_disk_support};
use nacre_host::osd_local::{check_host_name_in, journal_bytes};
use nacre_keys::disk::{Encrypted, plaintext_of};
use nacre_operator::render::{CLAIM_DEVICE_FILE, RECOVERY_KEY};
use nacre_operator::report::DiskState;
use nacre_runtime::disk::{BlockDevice, Label, default_index_bytes};
use nacre_runtime::driver::{
    FormatOsd, NewWholeDisk, UnmountedOsd, create_mount_point, find_whole_disk, set_owner_id,
    unmount_osd,
};
use nacre_runtime::kv::KvConfig;
use nacre_runtime::reserve::release_if_full;
use nacre_runtime::tls::Credentials;
use nacre_types::{EntityName, OsdId};
use std::fs::File;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub struct OsdArgs {
    /// UUID of the OSD in the osdmap.
    #[arg(long)]
    uuid: String,
    /// Blank disk to format if no disk holds the OSD yet.
    #[arg(long, value_name = "DEVICE")]
    disk: PathBuf,
    /// Use the device of the pod's volume claim instead.
    #[arg(long)]
    claim: bool,
    /// Encrypt that disk.
    #[arg(long)]
    encrypt: bool,
    /// The node's data directory.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Name of the node, which is the OSD's host in the CRUSH map.
    #[arg(long, env = "NODE_NAME")]
    node: String,
    #[command(flatten)]
    address: Address,
    #[command(flatten)]
    probe: process::Probe,
    #[command(flatten)]
    volumes: Volumes,
}

impl OsdArgs {
    pub fn run(mut self, context: &Context) -> anyhow::Result<()> {
        if self.claim {
            self.disk = disks::of_claim(&self.volumes.run_dir.join(CLAIM_DEVICE_FILE))?;
        }
        let run_dir = &self.volumes.run_dir;
        let dir = run_dir.join("osd");
        super::recovery::offer_copy(&self.volumes, &dir, self.address.socket())?;
        // The pod may be deleted while it waits. A disk that another pod uses cannot be locked.
        let prepare = || self.prepare(context, &dir).inspect_err(|_| drop(self.lock_disk(&dir)));
        let lock = process::retry(prepare);
        let mut daemon = process::daemon("osd", &dir)?;
        daemon.env(MONITORS_DIR_VARIABLE, &self.data_dir);
        let ended = self.probe.supervise(daemon, run_dir, self.address.socket());
        drop(lock);
        if let Err(error) = self.lock_disk(&dir) {
            tracing::warn!("the disk stays unlocked: {error:#}");
        }
        ended
    }

    /// A mapping outlives its pod, and would keep a removed OSD readable on the node.
    fn lock_disk(&self, dir: &Path) -> anyhow::Result<()> {
        if Encrypted::unlocked(&self.uuid).is_some() {
            unmount_osd(dir)?;
            nacre_keys::disk::lock(&self.uuid)?;
        }
        Ok(())
    }

    /// Mounts the OSD's directory at `dir`. Returns a lock that keeps other pods out of it.
    fn prepare(&self, context: &Context, dir: &Path) -> anyhow::Result<File> {
        let credentials = self.volumes.credentials()?;
        let EntityName::Osd(id) = credentials.entity else {
            bail!("the Secret has the credential of {}, not of an OSD", credentials.entity);
        };
        let device = match Encrypted::find(&self.uuid)? {
            Some(disk) => self.unlock(&disk, &credentials)?,
            None => {
                self.end_interrupted_format()?;
                let found = find_whole_disk(id.0, &self.uuid, Some(&self.disk))?;
                found.map_or_else(|| self.format(context, id, &credentials), Ok)?
            }
        };
        let label = Label::of_ready(&device).filter(|label| {
            label.fsid == credentials.fsid && label.osd == id.0 && label.uuid == self.uuid
        });
        let label = label.with_context(|| {
            format!("{} does not hold {id} of cluster {}", device.display(), credentials.fsid)
        })?;
        if !dir.try_exists()? {
            create_mount_point(dir, &device, &label)?;
        }
        self.mount(context, dir, &credentials)?;
        let lock = File::open(dir)?;
        lock.try_lock().with_context(|| format!("{id} is in use by another pod"))?;
        release_if_full(dir);
        self.volumes.install_credentials(dir)?;
        relocate(dir, Settings::load(dir)?, &self.node, self.address.socket())?;
        Ok(lock)
    }

    fn mount(
        &self,
        context: &Context,
        dir: &Path,
        credentials: &Credentials,
    ) -> anyhow::Result<()> {
        set_owner_id(dir, &format!("node:{}", self.node))?;
        let record =
            self.data_dir.join(format!(".{}.{}.boot", credentials.entity, credentials.fsid));
        if Lineage::host_record(dir) != record {
            std::os::unix::fs::symlink(record, Lineage::host_record(dir))?;
        }
        let disk = UnmountedOsd::find(dir)?;
        let preview = disk.as_ref().and_then(UnmountedOsd::preview);
        let files = preview.as_ref().map_or(dir.into(), |preview| preview.path());
        let entry = admission::check_member(credentials, &self.uuid, &files)?;
        let Some(disk) = disk else { return Ok(()) };
        // The monitors cannot be asked while they wait for this OSD's copy of their state.
        let is_needed = self.claim && self.volumes.secret_dir.join(RECOVERY_KEY).exists();
        ensure!(
            disk.check_owner().is_ok()
                || is_needed
                || entry.as_ref().is_some_and(|entry| entry.up == 0),
            "the disk belongs to another node, and the monitors do not show its OSD as down"
        );
        let may_reserve = disk.other_owner().is_some()
            && entry.is_some()
            && allows_reservations(self.volumes.ask(context, &Versions {})?);
        if let Some((entry, preview)) = entry.zip(preview) {
            admission::check_latest(&disk, dir, &preview.path(), &entry)?;
        }
        if let Some(warning) = disk.take_over(may_reserve)? {
            tracing::warn!("{warning}");
        }
        Ok(())
    }

    /// A quorum can be forced only while the OSDs run, so they accept the recovery key until then.
    fn unlock(&self, disk: &Encrypted, own: &Credentials) -> anyhow::Result<PathBuf> {
        let given = Some(self.volumes.secret_dir.join(RECOVERY_KEY)).filter(|file| file.exists());
        let file = given.unwrap_or(self.data_dir.join(nacre_keys::seal::KEY_FILE));
        match disk.unlock(own) {
            Err(error) if nacre_keys::unlock::awaits_monitors(&error) && file.exists() => {
                disk.recover(&nacre_host::encryption::read_keys(&file)?)
            }
            unlocked => unlocked,
        }
    }

    /// The mapping of a disk that has no header yet must never pass for a complete OSD.
    fn end_interrupted_format(&self) -> anyhow::Result<()> {
        let staging = self.volumes.run_dir.join("new");
        if staging.try_exists()? {
            unmount_osd(&staging)?;
            std::fs::remove_dir(&staging)?;
        }
        nacre_keys::disk::lock(&self.uuid)
    }

    /// Returns the path of the formatted disk.
    fn format(&self, context: &Context, id: OsdId, own: &Credentials) -> anyhow::Result<PathBuf> {
        let osds = self.check_is_new(context, id)?;
        check_whole_disk_support()?;
        if self.encrypt {
            nacre_keys::check_support()?;
        }
        let name = self.disk.display();
        let named = [self.disk.to_string_lossy().into()];
        let device = BlockDevice::at(&self.disk).filter(|device| {
            !device.may_be_image() && (self.claim || disks::all(&named).contains_key(device))
        });
        let device = device.with_context(|| format!("this node has no disk {name}"))?;
        // This only explains a refusal. Formatting checks again, with the disk open exclusively.
        match disks::probe(&device, self.claim) {
            DiskState::Osd { ready: false, id, uuid, .. }
                if uuid != self.uuid && osds.iter().any(|osd| osd.uuid == uuid) =>
            {
                bail!("{name} is being formatted for osd.{id}, perhaps by another node")
            }
            DiskState::Blank | DiskState::Osd { ready: false, .. } => {}
            DiskState::Osd { id, fsid, .. } => bail!("{name} holds osd.{id} of cluster {fsid}"),
            DiskState::HasData(why) | DiskState::InUse(why) | DiskState::Unusable(why) => {
                bail!("cannot format {name}: {why}")
            }
        }
        let (path, bytes) = (device.path(), device.size_bytes());
        let options = FormatOsd {
            fsid: own.fsid.clone(),
            osd: id,
            uuid: self.uuid.clone(),
            device: Some(path.clone()),
            wipe: None,
            bytes,
            journal_bytes: journal_bytes(bytes),
            discard: true,
        };
        let settings = Settings {
            host: Some(self.node.clone()),
            device_class: Some(Disk { device: path.clone(), holds: None }.class().into()),
            ..Settings::new(self.address.socket())
        };
        let staging = self.volumes.run_dir.join("new");
        tracing::info!("formatting {name} for {id}");
        let index_bytes = default_index_bytes(bytes);
        let fill = |options: &FormatOsd| {
            let new = NewWholeDisk::format(&staging, options, index_bytes, &KvConfig::default())?;
            settings.save(&staging)?;
            self.volumes.install_credentials(&staging)?;
            Ok(new.finish()?)
        };
        if self.encrypt { nacre_keys::disk::format(&options, own, fill) } else { fill(&options) }?;
        Ok(plaintext_of(&path))
    }

    /// An OSD that came back with an empty store would have lost writes that it acknowledged.
    /// Returns the osdmap's OSDs.
    fn check_is_new(&self, context: &Context, id: OsdId) -> anyhow::Result<Vec<Osd>> {
        let missing = format!("no disk of this node holds {id}");
        let dump = self.volumes.ask(context, &Dump::default()).context(missing.clone())?;
        let entry = dump.osds.iter().find(|osd| osd.osd == id.0 && osd.uuid == self.uuid);
        let entry = entry.with_context(|| format!("{id} ({}) is not in the osdmap", self.uuid))?;
        ensure!(
            entry.up_from == 0,
            "{missing}, which has been up before. Reconnect its disk, or remove the OSD"
        );
        check_host_name_in(&self.volumes.ask(context, &Tree {})?.nodes, &self.node)?;
        Ok(dump.osds)
    }
}
