//! The devices of this machine: making, finding, growing and taking them away, and taking them over
//! from a daemon that died.
//!
//! ```text
//!  attach:  open the volume -> record -> what the driver needs -> device
//!  detach:  device -> what the driver needed -> close the volume -> record
//! ```
//!
//! A daemon may die between any two steps. The next one finds the record and looks what is there: a
//! device means that somebody may use it, so it goes on; without one the rest is taken away.

mod group;

pub use group::NodeGroup;

use crate::abortable::Abortable;
use crate::attached::{Attached, Served, Stage, follow_size, now_ms};
use crate::disk::{Disk, Disks};
use crate::keeper::Keeper;
use crate::kernel::{BlockDevice, Driver, file, nbd, ublk};
use crate::luks::Mapping;
use crate::mounts::bound_node;
use crate::mounts::read_only::view_of;
use crate::record::{Place, Record};
use crate::stray::release_file;
use crate::{Attach, Device, Kind, Refusal, names};
use nacre_fuse::{Connection, mount_file, open_device, unmount_file};
use nacre_gateway::reactors::Assignment;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, timeout};

/// Pause before a volume that cannot be taken over now is tried again: its device waits.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// How long requests that have begun may take when the daemon stops; what is left then is the
/// successor's.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an attach waits for the takeover of a device that has no size yet.
const SETUP_TIMEOUT: Duration = Duration::from_secs(20);
const SETUP_POLL_PERIOD: Duration = Duration::from_millis(20);

/// Where the daemon keeps what.
#[derive(Clone, Debug)]
pub struct Config {
    /// Records and mount points, such as `/run/nacre/node`: a place that a reboot clears.
    pub folder: PathBuf,
    /// Links with volumes' names, such as `/dev/nacre`.
    pub names: PathBuf,
    /// For new devices; `None` takes the best that the kernel has.
    pub driver: Option<Driver>,
}

/// The node daemon's devices, at most one for each volume. It stays on one thread; others reach it
/// through `Local`.
pub struct Node {
    config: Config,
    disks: Rc<dyn Disks>,
    keeper: Keeper,
    slots: RefCell<BTreeMap<String, Rc<Slot>>>,
    stop: watch::Sender<bool>,
    group: OnceCell<NodeGroup>,
}

/// What there is of one volume, or may be in a moment.
#[derive(Default)]
struct Slot {
    /// Held by whoever changes it.
    turn: Mutex<()>,
    device: RefCell<Option<Attached>>,
    /// Keeps the calls for this volume on this node of its group.
    _assignment: Option<Assignment>,
}

impl Slot {
    /// A loop device appears before the kernel has asked for its size. If the daemon dies in
    /// between, the device is empty until it is served again.
    async fn complete_setup(&self) -> Result<(), Refusal> {
        let deadline: Instant = Instant::now() + SETUP_TIMEOUT;
        let (device, file, bytes) = loop {
            {
                let attached = self.device.borrow();
                let Some(empty) = attached.as_ref().filter(|one| one.device.bytes() == 0) else {
                    return Ok(());
                };
                match &empty.stage {
                    Stage::Served(served) => {
                        let bytes: u64 = served.disk.export().size();
                        break (empty.device.clone(), empty.place.file(), bytes);
                    }
                    Stage::Waiting { reason, .. } if Instant::now() > deadline => {
                        let text: String = format!("{} is not ready: {reason}", empty.record.name);
                        return Err(Refusal::new(Kind::Unavailable, text));
                    }
                    Stage::Waiting { .. } => {}
                    Stage::Over(_) | Stage::Left => return Ok(()),
                }
            }
            tokio::time::sleep(SETUP_POLL_PERIOD).await;
        };
        device.grow(file, bytes).await
    }
}

impl Node {
    /// Takes over what a former daemon of this machine left, without waiting for the cluster.
    /// `found` are the descriptors that the keeper had.
    pub fn start(
        config: Config,
        disks: Rc<dyn Disks>,
        keeper: Keeper,
        mut found: BTreeMap<String, OwnedFd>,
    ) -> io::Result<Rc<Node>> {
        std::fs::create_dir_all(&config.folder)?;
        let records = Place::all(&config.folder)?;
        let node = Node::new(config, disks, keeper);
        for (place, record) in records {
            let descriptor = found.remove(&place.key());
            node.adopt(place, record, descriptor);
        }
        for (unknown, _) in found {
            node.forget(&unknown);
        }
        Ok(node)
    }

    /// A node without devices, for a [`NodeGroup`].
    pub fn new(config: Config, disks: Rc<dyn Disks>, keeper: Keeper) -> Rc<Node> {
        let (slots, stop) = (RefCell::default(), watch::Sender::new(false));
        Rc::new(Node { config, disks, keeper, slots, stop, group: OnceCell::new() })
    }

    fn adopt(self: &Rc<Node>, place: Place, record: Record, descriptor: Option<OwnedFd>) {
        let name = record.name.clone();
        if let Err(error) = self.take_over(place, record, descriptor) {
            // The others are not to suffer for it.
            tracing::error!(volume = name, %error, "cannot be taken over");
        }
    }

    fn take_over(
        self: &Rc<Node>,
        place: Place,
        record: Record,
        descriptor: Option<OwnedFd>,
    ) -> io::Result<()> {
        let noted = record.device.clone().filter(BlockDevice::is_there);
        let device = match noted {
            Some(device) => Some(device),
            None => BlockDevice::find(&place.file())?,
        };
        let Some(device) = device else {
            // Nobody was told of a device.
            tracing::info!(volume = record.name, "cleaning up after an interrupted attach");
            drop(descriptor);
            if self.remove_rest(&place).is_err() {
                let slot = self.slot(&record.volume);
                spawn_local(self.clone().remove_rest_later(slot, place, record.volume));
            }
            return Ok(());
        };
        let (number, slot) = (device.number()?, self.slot(&record.volume));
        if descriptor.is_none() && device.driver() == Driver::Loop {
            let reason = "its daemon and its keeper died together: detach it and attach it anew";
            tracing::error!(volume = record.name, "{reason}");
            let stage = Stage::Over(reason.into());
            slot.device.replace(Some(Attached { place, record, device, number, stage }));
            return Ok(());
        }
        let connection = descriptor.map(Connection::new).transpose()?;
        if let Some(connection) = &connection
            && let Err(error) = self.keeper.keep(&place.key(), connection.descriptor())
        {
            tracing::warn!(%error, "the keeper does not answer");
        }
        let stage = Stage::Waiting {
            reason: "it is being taken over from a former daemon".into(),
            since_ms: now_ms(),
        };
        let waiting = device.clone();
        slot.device.replace(Some(Attached { place, record, device, number, stage }));
        let node = self.clone();
        spawn_local(async move { node.resume(&slot, waiting, connection).await });
        Ok(())
    }

    /// Opens a volume until that works, then serves what its device has been waiting for.
    async fn resume(&self, slot: &Slot, kernel: BlockDevice, connection: Option<Connection>) {
        loop {
            // It may have been detached meanwhile, and attached anew.
            let waiting = slot
                .device
                .borrow()
                .as_ref()
                .and_then(|device| device.waits_as(&kernel).then(|| device.record.clone()));
            let Some(record) = waiting else { return };
            let opened = self.disks.open(&record.volume, &record.options, true).await;
            let opened = match opened {
                Ok(disk) if record.snapshot_id.is_some_and(|id| disk.snapshot_id() != Some(id)) => {
                    disk.close().await;
                    let text = format!("{} was removed and created again", record.name);
                    Err(Refusal::new(Kind::NotFound, text))
                }
                opened => opened.map(Abortable::new),
            };
            // Whoever lists the devices meanwhile must find them free.
            {
                let mut device = slot.device.borrow_mut();
                let device = device.as_mut().filter(|device| device.waits_as(&kernel));
                match (opened, device) {
                    (Ok(disk), Some(device)) => {
                        let requests = self.serve_again(device, &disk, connection);
                        // The image may have been renamed while no daemon had it open.
                        if disk.name() != device.record.name {
                            self.release_name(&disk.name(), &record.volume);
                            self.rename(device, Some(disk.name()));
                        }
                        device.stage = Stage::Served(following(disk, requests, device));
                        tracing::info!(volume = record.name, "taken over from a former daemon");
                        return;
                    }
                    (Ok(disk), None) => {
                        spawn_local(disk.close());
                        return;
                    }
                    (Err(refusal), Some(device)) if refusal.kind == Kind::NotFound => {
                        tracing::error!(volume = record.name, "is lost: {refusal}");
                        // The last descriptors: whatever waits for the device fails.
                        self.forget(&device.place.key());
                        device.stage = Stage::Over(refusal.message);
                        break;
                    }
                    (Err(refusal), Some(device)) => {
                        tracing::warn!(volume = record.name, "cannot be taken over yet: {refusal}");
                        if let Stage::Waiting { reason, .. } = &mut device.stage {
                            *reason = refusal.message;
                        }
                    }
                    (Err(_), None) => return,
                }
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
        if connection.is_none()
            && let Err(refusal) = kernel.end().await
        {
            tracing::error!("requests to a lost volume go on waiting: {refusal}");
        }
    }

    /// Serves a former daemon's device. Only loop devices have a connection.
    fn serve_again(
        &self,
        attached: &Attached,
        disk: &Rc<Abortable>,
        connection: Option<Connection>,
    ) -> JoinHandle<()> {
        let (device, stop) = (attached.device.clone(), self.stop.subscribe());
        match (connection, device.driver()) {
            (Some(connection), _) => {
                if let Err(error) = connection.resend() {
                    tracing::error!(
                        volume = attached.record.name, %error,
                        "requests that a former daemon had begun stay unanswered before Linux 6.9"
                    );
                }
                self.serve(disk.clone(), Rc::new(connection), &attached.record.name)
            }
            (None, Driver::Ublk) => spawn_local(ublk::resume(device, disk.export(), stop)),
            (None, _) => {
                spawn_local(nbd::serve(device, attached.place.file(), None, disk.export(), stop))
            }
        }
    }

    fn serve(&self, disk: Rc<Abortable>, connection: Rc<Connection>, name: &str) -> JoinHandle<()> {
        let requests = file::serve(connection, disk.export(), self.stop.subscribe());
        let name = name.to_owned();
        spawn_local(async move {
            if let Err(error) = requests.await {
                tracing::error!(volume = name, %error, "its device is no longer served");
            }
        })
    }

    /// In a group, the caller must have the volume's assignment to this node.
    fn slot(&self, volume: &str) -> Rc<Slot> {
        self.prune_slots();
        let assign = || self.group.get().map(|group| group.placement.assign(volume));
        let new = || Rc::new(Slot { _assignment: assign(), ..Slot::default() });
        self.slots.borrow_mut().entry(volume.into()).or_insert_with(new).clone()
    }

    fn prune_slots(&self) {
        let mut slots = self.slots.borrow_mut();
        // Those that hold nothing and that nobody is about to change.
        slots.retain(|_, slot| Rc::strong_count(slot) > 1 || slot.device.borrow().is_some());
    }

    /// See [`Devices::attach`](crate::Devices::attach).
    pub async fn attach(&self, volume: &str, options: Attach) -> Result<Device, Refusal> {
        let slot = self.slot(volume);
        let _turn = slot.turn.lock().await;
        let gone = slot.device.borrow().as_ref().is_some_and(|one| !one.device.is_there());
        if gone {
            // Somebody took the device away: its number may be another volume's by now.
            self.clear(&slot).await?;
        }
        slot.complete_setup().await?;
        if let Some(attached) = slot.device.borrow().as_ref() {
            let now = &attached.record.options;
            if (now.read_only, now.shared) == (options.read_only, options.shared) {
                return Ok(attached.describe());
            }
            let mode = if now.read_only { "read-only" } else { "for writing" };
            let text = format!(
                "{} is attached here already, {mode}, by {}: detach it first",
                attached.record.name, now.purpose
            );
            return Err(Refusal::new(Kind::InUse, text));
        }
        let disk = Abortable::new(self.disks.open(volume, &options, false).await?);
        let (name, snapshot_id) = (disk.name(), disk.snapshot_id());
        let record = Record { volume: volume.into(), name, options, snapshot_id, device: None };
        let place = Place::of(&self.config.folder, volume);
        match self.make(&place, record, disk.clone()).await {
            Ok(attached) => {
                let device = attached.describe();
                slot.device.replace(Some(attached));
                Ok(device)
            }
            Err(refusal) => {
                if let Err(error) = self.remove_rest(&place) {
                    tracing::warn!(volume, %error, "an earlier attach was interrupted");
                }
                disk.close().await;
                Err(refusal)
            }
        }
    }

    async fn make(
        &self,
        place: &Place,
        mut record: Record,
        disk: Rc<Abortable>,
    ) -> Result<Attached, Refusal> {
        // Of an attempt that was cut short: nobody serves it.
        let released = release_file(&place.file()).await;
        released.map_err(failed("the volume's file is mounted and in use"))?;
        place.write(&record).map_err(failed("cannot record the device"))?;
        let mut made = Err(Refusal::new(Kind::Unsupported, "there is no driver for devices"));
        for driver in Driver::candidates(self.config.driver).await {
            made = match driver {
                Driver::Ublk => {
                    ublk::make(place.file(), disk.export(), self.stop.subscribe()).await
                }
                Driver::Nbd => nbd::make(place.file(), disk.export(), self.stop.subscribe()).await,
                Driver::Loop => self.make_loop(place, &record, &disk).await,
            };
            let Err(refusal) = &made else { break };
            tracing::warn!(volume = record.name, ?driver, "{refusal}");
        }
        let (device, requests) = made?;
        record.device = Some(device.clone());
        let number = match place.save(&record).and_then(|()| device.number()) {
            Ok(number) => number,
            Err(error) => {
                device.end().await?;
                return Err(failed("cannot record the device")(error));
            }
        };
        self.release_name(&record.name, &record.volume);
        if let Err(error) = names::link(&self.config.names, &record.name, &device.path()) {
            tracing::warn!(volume = record.name, %error, "its name is not in /dev");
        }
        let (place, stage) = (place.clone(), Stage::Left);
        let mut attached = Attached { place, record, device, number, stage };
        attached.stage = Stage::Served(following(disk, requests, &attached));
        Ok(attached)
    }

    async fn make_loop(
        &self,
        place: &Place,
        record: &Record,
        disk: &Rc<Abortable>,
    ) -> Result<(BlockDevice, JoinHandle<()>), Refusal> {
        let fuse = open_device().map_err(failed("cannot open /dev/fuse"))?;
        let kept = self.keeper.keep(&place.key(), fuse.as_fd());
        kept.map_err(failed("the keeper of devices does not answer"))?;
        mount_file(&fuse, &place.file()).map_err(failed("cannot mount the volume's file"))?;
        let connection = Connection::new(fuse).map_err(failed("cannot serve the volume's file"))?;
        let requests = self.serve(disk.clone(), Rc::new(connection), &record.name);
        let device = BlockDevice::of_file(&place.file(), record.options.read_only).await;
        Ok((device.inspect_err(|_| requests.abort())?, requests))
    }

    /// See [`Devices::detach`](crate::Devices::detach).
    pub async fn detach(&self, volume: &str) -> Result<(), Refusal> {
        let slot = self.slot(volume);
        let _turn = slot.turn.lock().await;
        let device = slot.device.borrow().as_ref().map(|attached| attached.device.clone());
        let Some(device) = device else { return Ok(()) };
        if let Some(mapping) = Mapping::find(volume, &device.path())? {
            mapping.close().await?;
        }
        if let Some(view) = own_view(&device)? {
            view.detach().await?;
        }
        device.detach().await?;
        self.clear(&slot).await
    }

    /// See [`Devices::force_detach`](crate::Devices::force_detach).
    pub async fn force_detach(&self, volume: &str) -> Result<(), Refusal> {
        let slot = self.slot(volume);
        let device = slot.device.borrow().as_ref().map(|attached| attached.device.clone());
        if let Some(device) = &device
            && let Some(mapping) = Mapping::find(volume, &device.path())?
        {
            check_unpublished(&mapping.device).await?;
        }
        if let Some(device) = device.filter(BlockDevice::is_there) {
            check_unpublished(&device).await?;
        }
        // Before the lock: the call that holds it may be waiting for these requests.
        let (device, file) = {
            let mut attached = slot.device.borrow_mut();
            let Some(attached) = attached.as_mut() else { return Ok(()) };
            tracing::warn!(volume = attached.record.name, "forced detach: pending I/O fails");
            attached.abort();
            (attached.device.clone(), attached.place.file())
        };
        let view = own_view(&device)?;
        device.force_detach(file).await?;
        if let Some(mapping) = Mapping::find(volume, &device.path())? {
            mapping.close_later().await?;
        }
        if let Some(view) = view {
            view.end().await?;
        }
        let _turn = slot.turn.lock().await;
        // Meanwhile another call may have detached the volume, and a third one attached it again.
        let is_same = slot.device.borrow().as_ref().is_some_and(|now| now.device == device);
        if is_same { self.clear(&slot).await } else { Ok(()) }
    }

    /// `name` now belongs to the volume `owner`. Another device that still has it, because its
    /// image was renamed or removed, is listed under its volume id from now on.
    fn release_name(&self, name: &str, owner: &str) {
        self.release_name_here(name, owner);
        if let Some(group) = self.group.get() {
            group.release_name(name, owner);
        }
    }

    fn release_name_here(&self, name: &str, owner: &str) {
        for (_, slot) in self.slots.borrow().iter().filter(|(volume, _)| *volume != owner) {
            let mut device = slot.device.borrow_mut();
            if let Some(device) = device.as_mut().filter(|device| device.record.name == name) {
                self.rename(device, None);
            }
        }
    }

    /// Moves a device's link to a new name. With `None` the device has no link any more.
    fn rename(&self, attached: &mut Attached, name: Option<String>) {
        let (folder, path) = (&self.config.names, attached.device.path());
        names::unlink(folder, &attached.record.name, &path);
        let linked = name.as_ref().map_or(Ok(()), |name| names::link(folder, name, &path));
        let name = name.unwrap_or_else(|| attached.record.volume.clone());
        tracing::warn!(volume = attached.record.name, "{} is now listed as {name}", path.display());
        attached.record.name = name;
        if let Err(error) = attached.place.save(&attached.record).and(linked) {
            tracing::warn!(volume = attached.record.name, %error, "cannot record the new name");
        }
    }

    /// Takes away what stands behind a device that is gone: the kernel has written everything,
    /// and nobody can ask for more.
    async fn clear(&self, slot: &Slot) -> Result<(), Refusal> {
        let place = {
            let attached = slot.device.borrow();
            let Some(attached) = attached.as_ref() else { return Ok(()) };
            names::unlink(&self.config.names, &attached.record.name, &attached.device.path());
            attached.place.clone()
        };
        self.forget(&place.key());
        release_file(&place.file())
            .await
            .and_then(|()| self.remove_rest(&place))
            .map_err(|error| Refusal::internal("cannot remove the volume's file", error))?;
        let attached = slot.device.take();
        if let Some(Attached { stage: Stage::Served(mut served), .. }) = attached {
            served.resizes.abort();
            // A container that has a copy of all mounts keeps this one, too.
            if timeout(DRAIN_TIMEOUT, &mut served.requests).await.is_err() {
                served.requests.abort();
            }
            served.disk.close().await;
        }
        Ok(())
    }

    /// What is left when a device is gone, or never was. Unmounting ends what
    /// serves the file, and asks it nothing.
    fn remove_rest(&self, place: &Place) -> io::Result<()> {
        self.forget(&place.key());
        unmount_file(&place.file())?;
        ublk::remove(&place.file())?;
        place.remove()
    }

    /// For a file that a former daemon's `losetup` still has open.
    async fn remove_rest_later(self: Rc<Node>, slot: Rc<Slot>, place: Place, volume: String) {
        let _turn = slot.turn.lock().await;
        if slot.device.borrow().is_some() {
            return;
        }
        let removed = release_file(&place.file()).await.and_then(|()| self.remove_rest(&place));
        if let Err(error) = removed {
            tracing::error!(volume, %error, "cannot clean up after an interrupted attach");
        }
    }

    fn forget(&self, key: &str) {
        if let Err(error) = self.keeper.forget(key) {
            tracing::warn!(%error, "the keeper does not answer");
        }
    }

    /// See [`Devices::grow`](crate::Devices::grow).
    pub async fn grow(&self, volume: &str) -> Result<Device, Refusal> {
        let slot = self.slot(volume);
        let _turn = slot.turn.lock().await;
        let absent = || Refusal::new(Kind::NotFound, format!("{volume} is not attached here"));
        let (device, file, bytes) = {
            let attached = slot.device.borrow();
            let attached = attached.as_ref().ok_or_else(absent)?;
            let Stage::Served(served) = &attached.stage else {
                let text = format!("{volume} is not served just now: see 'nacre image showmapped'");
                return Err(Refusal::new(Kind::Unavailable, text));
            };
            (attached.device.clone(), attached.place.file(), served.disk.export().size())
        };
        device.grow(file, bytes).await?;
        let attached = slot.device.borrow();
        Ok(attached.as_ref().ok_or_else(absent)?.describe())
    }

    /// See [`Devices::list`](crate::Devices::list).
    pub fn list(&self) -> Vec<Device> {
        let slots = self.slots.borrow();
        let devices =
            slots.values().filter_map(|slot| slot.device.borrow().as_ref().map(Attached::describe));
        let mut devices: Vec<Device> = devices.collect();
        devices.sort_by(|a, b| a.name.cmp(&b.name));
        devices
    }

    /// Ends what has begun and begins nothing more. Devices stay: a successor takes them over, and
    /// until then they wait. The process has to end after this without giving volumes back.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let slots: Vec<Rc<Slot>> = self.slots.borrow().values().cloned().collect();
        let drained = async {
            for slot in slots {
                let stage = {
                    let mut device = slot.device.borrow_mut();
                    device.as_mut().map(|one| std::mem::replace(&mut one.stage, Stage::Left))
                };
                // Dropped, it would give its volume back, and the successor would find it lost.
                if let Stage::Served(served) = &mut *ManuallyDrop::new(stage.unwrap_or(Stage::Left))
                {
                    let _ = (&mut served.requests).await;
                }
            }
        };
        if timeout(DRAIN_TIMEOUT, drained).await.is_err() {
            tracing::warn!("requests are still in flight: the next daemon retries them");
        }
    }
}

/// The read-only view of a device. If somebody has taken the device away, a view at its number
/// belongs to another volume.
fn own_view(device: &BlockDevice) -> Result<Option<BlockDevice>, Refusal> {
    if device.is_there() { view_of(&device.path()) } else { Ok(None) }
}

/// Refuses while the node of a device, or of its read-only view, is bind-mounted. The node would
/// outlive the device, and lead to the next volume that gets its number.
async fn check_unpublished(device: &BlockDevice) -> Result<(), Refusal> {
    let view: Option<BlockDevice> = view_of(&device.path())?;
    let numbers: Vec<(u32, u32)> =
        view.iter().chain([device]).filter_map(|one| one.number().ok()).collect();
    let Some(target) = bound_node(numbers).await? else { return Ok(()) };
    let text: String = format!(
        "{} is published as a raw device at {}, which would lead to the next volume that is \
         mapped: delete the pod first. If it stays Terminating, run 'umount -l' on that path",
        device.path().display(),
        target.display()
    );
    Err(Refusal::new(Kind::InUse, text))
}

fn failed(what: &'static str) -> impl Fn(io::Error) -> Refusal {
    move |error| Refusal::internal(what, error)
}

fn following(disk: Rc<Abortable>, requests: JoinHandle<()>, device: &Attached) -> Served {
    let follow = follow_size(disk.clone(), device.device.clone(), device.place.file());
    Served { disk, requests, resizes: spawn_local(follow) }
}
