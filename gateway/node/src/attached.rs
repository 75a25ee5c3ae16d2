//! One device: what stands behind it, and how it is.

use crate::abortable::{ABORTED, Abortable};
use crate::disk::Disk;
use crate::kernel::{BlockDevice, SECTOR_BYTES};
use crate::record::{Place, Record};
use crate::{Condition, Device};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::task::JoinHandle;

pub(crate) struct Attached {
    pub(crate) place: Place,
    pub(crate) record: Record,
    pub(crate) device: BlockDevice,
    pub(crate) number: (u32, u32),
    pub(crate) stage: Stage,
}

/// Who answers a device's requests.
pub(crate) enum Stage {
    /// Nobody yet: it is taken over from a former daemon.
    Waiting {
        reason: String,
        since_ms: u64,
    },
    Served(Served),
    /// Nobody any more: every request fails until it is detached.
    Over(String),
    /// A successor will: this daemon stops.
    Left,
}

/// Ends with the device, and never before: dropped, it would give the volume back.
pub(crate) struct Served {
    pub(crate) disk: Rc<Abortable>,
    pub(crate) requests: JoinHandle<()>,
    /// Has the device follow the volume's size.
    pub(crate) resizes: JoinHandle<()>,
}

impl Attached {
    pub(crate) fn describe(&self) -> Device {
        let condition = match &self.stage {
            Stage::Served(served) => served.disk.condition(),
            Stage::Over(reason) => Condition::Lost { reason: reason.clone() },
            Stage::Waiting { reason, since_ms, .. } => {
                Condition::Waiting { reason: reason.clone(), since_ms: *since_ms }
            }
            Stage::Left => {
                Condition::Waiting { reason: "its daemon stops".into(), since_ms: now_ms() }
            }
        };
        Device {
            volume: self.record.volume.clone(),
            name: self.record.name.clone(),
            path: self.device.path(),
            number: self.number,
            bytes: self.device.bytes(),
            read_only: self.record.options.read_only,
            purpose: self.record.options.purpose.clone(),
            condition,
        }
    }

    /// Fails pending and future requests, and stops a takeover.
    pub(crate) fn abort(&mut self) {
        match &self.stage {
            Stage::Served(served) => served.disk.abort(),
            Stage::Waiting { .. } => self.stage = Stage::Over(ABORTED.into()),
            Stage::Over(_) | Stage::Left => {}
        }
    }

    /// Whether it is that device, and still waits to be served.
    pub(crate) fn waits_as(&self, device: &BlockDevice) -> bool {
        matches!(self.stage, Stage::Waiting { .. }) && self.device == *device
    }
}

/// Has a device follow its volume's size, also what happened while nobody served it. Never ends.
pub(crate) async fn follow_size(disk: Rc<dyn Disk>, device: BlockDevice, file: PathBuf) {
    loop {
        let resized = disk.resized();
        let bytes = disk.export().size() / SECTOR_BYTES * SECTOR_BYTES;
        if device.is_there()
            && device.bytes() != bytes
            && let Err(refusal) = device.grow(file.clone(), bytes).await
        {
            tracing::warn!(volume = disk.name(), "cannot resize its device: {refusal}");
        }
        resized.await;
    }
}

pub(crate) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}
