//! Volumes as the cluster has them: what the doors (CSI, Docker, the command line) ask of it.
//!
//! Every call may be repeated, by anybody, several at a time, and be cut short anywhere: the next
//! one finishes what it finds. Names are the callers'; ids are opaque to everybody but the
//! implementation, stay the same when a volume is renamed, and fit 128 bytes.

use crate::{Copies, Kind, Refusal, ShareMount};
use std::collections::BTreeMap;
use std::pin::Pin;

/// The answer to a call, when it has one.
pub type Call<'a, T> = Pin<Box<dyn Future<Output = Result<T, Refusal>> + Send + 'a>>;

/// Makes, finds and removes volumes.
pub trait Volumes: Send + Sync {
    /// Makes a volume; the same name with the same wishes again gets the same volume, with other
    /// wishes `Exists`, naming the difference. `NotFound` if the source is missing.
    fn create(&self, wanted: NewVolume) -> Call<'_, Volume>;

    /// Removes a volume, for good or into a trash from where people can have it back. One that is
    /// absent counts as removed. `InUse` while it is attached anywhere. Works on a full cluster.
    /// Snapshots of it and volumes made from it stay.
    fn remove(&self, id: &str) -> Call<'_, ()>;

    fn find(&self, id: &str) -> Call<'_, Volume>;

    /// The volume that callers know by this name; `None` if there is none.
    fn find_by_name(&self, name: &str) -> Call<'_, Option<Volume>>;

    /// The subvolume of a shared volume. The caller fills in the path and the options.
    fn locate_share(&self, id: &str) -> Call<'_, ShareMount> {
        let text = format!("{id} is a shared volume, and those are not supported here");
        Box::pin(std::future::ready(Err(Refusal::new(Kind::Unsupported, text))))
    }

    /// Volumes in a fixed order, those after the one that a page's `next` names.
    fn list(&self, after: Option<&str>, entries_max: usize) -> Call<'_, Page<Volume>>;

    /// Makes a volume at least this large; a smaller size than it has changes nothing.
    fn grow(&self, id: &str, bytes: u64) -> Call<'_, Volume>;

    /// Changes what may be changed of a volume, see [`NewVolume::changeable`].
    fn modify(&self, id: &str, values: BTreeMap<String, String>) -> Call<'_, ()>;

    /// Whether a volume has a deletion policy of its own, which only the CSI driver sets.
    fn has_deletion_policy(&self, _id: &str) -> Call<'_, bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// Bytes that new volumes with these parameters could still take.
    fn capacity(&self, parameters: &BTreeMap<String, String>) -> Call<'_, u64>;

    /// Keeps what a volume holds now. The same name for the same volume again gets the same
    /// snapshot; for another volume `Exists`.
    fn create_snapshot(&self, volume: &str, name: &str) -> Call<'_, Snapshot>;

    /// One that is absent counts as removed.
    fn remove_snapshot(&self, id: &str) -> Call<'_, ()>;

    fn find_snapshot(&self, id: &str) -> Call<'_, Snapshot>;

    /// Of one volume, or of all.
    fn snapshots(
        &self,
        volume: Option<&str>,
        after: Option<&str>,
        entries_max: usize,
    ) -> Call<'_, Page<Snapshot>>;

    /// What may be done to a volume's content. Asks the cluster whether data was ever written: a
    /// read of zeroes proves nothing.
    fn content(&self, id: &str) -> Call<'_, Content>;

    /// Notes that a file system is being made on a volume (`Content::Formatting`), or that this has
    /// been done. `Exists` if the volume holds data that is not an unfinished file system.
    fn note_formatting(&self, id: &str, done: bool) -> Call<'_, ()>;

    /// Notes that a volume which was not created encrypted has a LUKS header of this size. Its
    /// sizes, offsets and clones are those of an encrypted one from then on.
    fn note_encrypted(&self, id: &str, _header_bytes: u64) -> Call<'_, ()> {
        let text = format!("{id} cannot be encrypted here");
        Box::pin(std::future::ready(Err(Refusal::new(Kind::Unsupported, text))))
    }

    /// `None` where volumes have neither mirrors nor lists of changed blocks.
    fn copies(&self) -> Option<&dyn Copies> {
        None
    }

    /// `None` where several volumes cannot be kept at one moment.
    fn groups(&self) -> Option<&dyn Groups> {
        None
    }
}

/// Snapshots of several volumes at one moment. The caller chooses a group's id.
pub trait Groups: Send + Sync {
    /// The same id for the same volumes again gets the same snapshots; for others `Exists`.
    fn create_group(&self, id: String, volumes: Vec<String>) -> Call<'_, Vec<Snapshot>>;

    /// `NotFound` unless all its snapshots are there.
    fn find_group(&self, id: String) -> Call<'_, Vec<Snapshot>>;

    /// Removes all its snapshots. One that is absent counts as removed.
    fn remove_group(&self, id: String) -> Call<'_, ()>;
}

/// What a volume holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content {
    /// Nothing was ever written.
    Blank,
    /// A file system was being made, and nobody noted its end: it may be made again.
    Formatting,
    /// Data of somebody: never to be formatted.
    Data,
}

/// What a new volume is to be.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NewVolume {
    pub name: String,
    /// At least so many bytes; 0 leaves it to the implementation, or to the source.
    pub bytes_min: u64,
    /// At most so many.
    pub bytes_max: Option<u64>,
    pub source: Option<Source>,
    /// Of a storage class, or options of a command; unknown ones are `Invalid`. `fstype` is known,
    /// and kept for whoever mounts the volume first.
    pub parameters: BTreeMap<String, String>,
    /// What may be changed later. So it tells nothing about whether two wishes are the same.
    pub changeable: BTreeMap<String, String>,
}

impl NewVolume {
    /// The parameter that asks for a shared volume, and names its file system.
    pub const FS_NAME: &'static str = "fsName";
    /// The parameter, always `true`, of a volume that its nodes encrypt with LUKS.
    pub const ENCRYPTED: &'static str = "encrypted";
}

/// What a volume's first content is taken from, by id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    Snapshot(String),
    Volume(String),
}

/// A volume as the cluster has it at the moment of the call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Volume {
    pub id: String,
    /// What it was called when it was made; several volumes may have been made by hand under names
    /// that no caller uses.
    pub name: String,
    pub bytes: u64,
    pub source: Option<Source>,
    pub parameters: BTreeMap<String, String>,
    /// Who has it attached for writing, in words: machine, program, since when.
    pub holder: Option<String>,
    /// The holder's machine as orchestrators call it, where that is known.
    pub node: Option<String>,
}

/// What a volume held at one moment. It outlives the volume, and new ones can be made from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    pub id: String,
    pub name: String,
    /// The volume it was taken of, by id.
    pub volume: String,
    /// Size of a volume made from it.
    pub bytes: u64,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The group that it was taken with, by id.
    pub group: Option<String>,
}

/// Some of a list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page<T> {
    pub entries: Vec<T>,
    /// Where to go on; `None` at the end.
    pub next: Option<String>,
}

/// Whether an id names a shared volume, or a snapshot of one. A shared volume is a subvolume of a
/// file system: it has no device, and any number of machines can mount it.
pub fn is_shared(id: &str) -> bool {
    id.starts_with("fs:")
}
