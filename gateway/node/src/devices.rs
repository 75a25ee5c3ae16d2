//! Volumes as block devices of this machine.
//!
//! One process of each machine owns all its devices. What was attached through one door is seen,
//! counted and refused through the others.

use crate::{Call, Kind, Refusal};
use std::path::PathBuf;

/// Makes devices of volumes. Every call may be repeated.
pub trait Devices: Send + Sync {
    /// Makes a device of a volume, or finds the one there is. `InUse` if another machine has it for
    /// writing, with that machine's name, or if it is here in another mode.
    fn attach(&self, volume: &str, options: Attach) -> Call<'_, Device>;

    /// Takes a volume's device away and gives the volume back. One that is absent counts as done.
    /// `InUse` while anything on this machine has it open, with the names of the processes.
    fn detach(&self, volume: &str) -> Call<'_, ()>;

    /// Detaches a volume also while it is in use or its cluster is unreachable. Pending and later
    /// I/O fails with `EIO`; data that was not yet written back is lost. `InUse` while the
    /// device's node is bind-mounted, as for a pod.
    fn force_detach(&self, volume: &str) -> Call<'_, ()> {
        let text = format!("{volume} cannot be detached by force here");
        Box::pin(std::future::ready(Err(Refusal::new(Kind::Unsupported, text))))
    }

    /// Makes the device as large as the volume is now.
    fn grow(&self, volume: &str) -> Call<'_, Device>;

    /// What there is, by name, from memory: never waits for the cluster.
    fn list(&self) -> Call<'_, Vec<Device>>;
}

/// How a volume is attached.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Attach {
    pub read_only: bool,
    /// Several machines may write, all of which say so: for raw devices of virtual machines that
    /// move, and for cluster file systems.
    pub shared: bool,
    /// Who asks, in words, for whoever finds the volume in use: `pod db/postgres-0`.
    pub purpose: String,
}

/// A device of this machine.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Device {
    /// The volume's id.
    pub volume: String,
    /// What people call the volume.
    pub name: String,
    /// The device's node, such as `/dev/loop3`. Valid while it is attached, never to be stored.
    pub path: PathBuf,
    /// Major and minor number, as the mount table shows them.
    pub number: (u32, u32),
    pub bytes: u64,
    pub read_only: bool,
    pub purpose: String,
    pub condition: Condition,
}

/// How a device is.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub enum Condition {
    Good,
    /// Requests wait: for what, in words, and since when, in milliseconds since 1970.
    Waiting {
        reason: String,
        since_ms: u64,
    },
    /// Another machine has taken the volume over: everything fails until it is attached anew.
    Lost {
        reason: String,
    },
}
