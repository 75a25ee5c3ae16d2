//! Block images: a header object, and data objects of 4 MiB (by default) named by the image's id.
//!
//! ```text
//!  image_directory  omap  name.NAME -> id, trash.ID -> what it was called, and until when it stays
//!  header.ID        omap  header -> Fields, snap.NUMBER -> SnapshotRecord; watched by all who
//!                         have it open
//!  FAMILY.NUMBER    16 hex digits; made by the first write to it
//! ```
//!
//! All of them but the directory have the image as their series: byte 0x1e and ID follow the name.
//! FAMILY is the ID of the first of a line of clones.
//!
//! An [`Image`] is open: it reads and writes, follows changes that others make to the header, and
//! where asked owns the image, by a lease that fences every former owner. Everything is durable
//! when its future completes.

mod address;
mod announce;
mod backoff;
mod barrier;
mod blocks;
mod changes;
mod clones;
mod copy;
mod data;
mod directory;
mod disk;
mod families;
mod gate;
mod group;
mod handover;
mod header;
mod io;
mod labels;
mod layout;
mod lineage;
mod manage;
mod metadata;
mod migrate;
#[doc(hidden)]
pub mod mirror;
mod named_groups;
mod namespaces;
mod numbers;
mod open;
mod owner;
mod protection;
mod relocate;
mod schedule;
mod snapshots;
mod sparsify;
mod stored;
mod succession;
mod trash;
mod undo;
mod usage;

pub use changes::Changes;
pub use copy::CopyOptions;
pub use disk::Disk;
pub use group::{GROUP_IMAGES_MAX, snapshot_together};
pub use header::{Parent, SNAPSHOTS_MAX, Snapshot};
pub use io::{ImageExtent, Segment};
pub use labels::Labels;
pub use lineage::Relative;
pub use manage::CreateOptions;
pub use metadata::Metadata;
pub use named_groups::{Group, GroupSnapshot};
pub use open::OpenOptions;
pub use owner::{ImageOwner, OWNER_LEASE, Ownership};
pub use trash::TrashedImage;
pub use usage::ImageUsage;

use crate::{ErrorCode, Lease, Notice, OpError, Pool, Result, WatchStream};
use data::Data;
use gate::Gate;
use header::Header;
use layout::Layout;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;

/// Largest image: what a signed 64-bit offset reaches, as every block client uses.
pub const IMAGE_BYTES_MAX: u64 = i64::MAX as u64;
/// Longest image or snapshot name.
pub const IMAGE_NAME_BYTES_MAX: usize = 255;
/// Data objects of one call that are worked on at once.
const WINDOW: usize = 16;

/// An open image. Cheap to clone; all clones are the same opening.
#[derive(Clone)]
pub struct Image {
    inner: Rc<Inner>,
}

struct Inner {
    /// Without snapshots; under the lease, if there is one.
    pool: Pool,
    id: String,
    layout: Layout,
    state: RefCell<State>,
    read_only: bool,
    purpose: mirror::Purpose,
    /// What this opening says of itself to whoever finds the image in use.
    place: String,
    /// See [`OpenOptions::is_over`].
    is_over: Option<fn(&str) -> bool>,
    /// The snapshot this is opened at.
    snapshot: Option<Snapshot>,
    /// Writes go through it; what must not run beside them closes it.
    writes: Gate,
    /// Closed while the header is read again.
    refreshes: Gate,
    /// Until closed.
    watch: RefCell<Option<Rc<WatchStream>>>,
    lease: RefCell<Option<Lease>>,
    /// What others have said about the header and this has not dealt with.
    news: RefCell<Vec<Notice>>,
    /// Writes that wait for another header.
    held: RefCell<Vec<Waker>>,
    stance: Cell<handover::Stance>,
    /// Another client has asked this owner to release the image.
    is_wanted: Cell<bool>,
    /// The change that the header shows as unfinished is this opening's.
    is_changing: Cell<bool>,
    stored: RefCell<stored::Stored>,
    gone: Cell<bool>,
    closed: Cell<bool>,
}

struct State {
    header: Header,
    data: Data,
    size: u64,
}

/// What there is to know about an image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImageInfo {
    pub name: String,
    pub id: String,
    pub size: u64,
    pub order: u32,
    pub object_bytes: u64,
    pub objects: u64,
    pub created_ms: u64,
    pub snapshots: Vec<Snapshot>,
    /// It is being filled, or that was cut short: nobody can open it.
    pub incomplete: bool,
    /// Its removal has begun: it can only be removed further.
    pub removing: bool,
    /// The id that the names of its data objects begin with.
    pub family: String,
    /// What it was cloned from, until it is flattened.
    pub parent: Option<Parent>,
    pub metadata: Metadata,
}

impl std::fmt::Debug for Image {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Image").field("id", &self.inner.id).finish_non_exhaustive()
    }
}

impl Image {
    pub fn id(&self) -> &str {
        &self.inner.id
    }

    pub fn name(&self) -> String {
        self.inner.state.borrow().header.fields.name.clone()
    }

    /// Bytes; of the snapshot, where opened at one.
    pub fn size(&self) -> u64 {
        self.inner.state.borrow().size
    }

    pub fn object_bytes(&self) -> u64 {
        self.inner.layout.object_bytes()
    }

    pub fn read_only(&self) -> bool {
        self.inner.read_only
    }

    /// Whether somebody has removed the image: every operation fails from then on.
    pub fn is_gone(&self) -> bool {
        self.inner.gone.get()
    }

    /// Why this opening owns the image no more, if it did and that is certain.
    pub fn owner_lost(&self) -> Option<OpError> {
        self.inner.lease.borrow().as_ref().and_then(Lease::lost)
    }

    pub fn pool(&self) -> &Pool {
        &self.inner.pool
    }

    pub fn info(&self) -> ImageInfo {
        let state = self.inner.state.borrow();
        ImageInfo { size: state.size, ..state.header.info(&self.inner.id) }
    }

    /// Like [`Image::info`], after reading the header again.
    pub async fn reload(&self) -> Result<ImageInfo> {
        self.refresh().await?;
        self.ready().await.map(|()| self.info())
    }

    /// The snapshot that this is opened at.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.inner.snapshot.as_ref().filter(|snapshot| !mirror::is_point(&snapshot.name))
    }

    pub fn labels(&self) -> Labels {
        self.pool().image_labels(self.id())
    }

    /// The name of the lock that users take on the header object.
    pub const ADVISORY_LOCK: &str = "advisory";

    /// The header object, for advisory locks.
    pub fn header_object(&self) -> crate::Object {
        self.pool().object(layout::header_name(self.id()))
    }

    /// Wakes a task when the header is next read or changed.
    pub fn wake_on_change(&self, cx: &std::task::Context<'_>) {
        let mut wakers = self.inner.held.borrow_mut();
        if !wakers.iter().any(|known| known.will_wake(cx.waker())) {
            wakers.push(cx.waker().clone());
        }
    }

    fn data(&self) -> Data {
        self.inner.state.borrow().data.clone()
    }

    fn check_writable(&self) -> Result<()> {
        match (&self.inner.snapshot, self.inner.read_only) {
            (Some(point), _) if mirror::is_point(&point.name) => Err(mirror::refusal(&self.name())),
            (Some(snapshot), _) => {
                let text = format!(
                    "image {}@{} is a snapshot: it cannot be changed",
                    self.name(),
                    snapshot.name
                );
                Err(OpError::new(ErrorCode::ReadOnly, text))
            }
            (None, true) => {
                let text = format!("image {} was opened read-only", self.name());
                Err(OpError::new(ErrorCode::ReadOnly, text))
            }
            (None, false) => Ok(()),
        }
    }

    fn check_range(&self, offset: u64, length: u64) -> Result<()> {
        let size = self.size();
        if offset.checked_add(length).is_some_and(|end| end <= size) {
            return Ok(());
        }
        let text = format!(
            "{length} bytes at {offset} reach beyond the end of image {}, {size} bytes",
            self.name()
        );
        Err(OpError::new(ErrorCode::OutOfRange, text))
    }
}

/// Refuses an action that stores what the releases of the cluster's level do not know.
async fn check_level(pool: &Pool, action: &str) -> Result<()> {
    let (cluster, feature) = (pool.cluster(), nacre_types::Feature::ImageManagement);
    if cluster.osdmap().await?.has(feature) || cluster.latest_osdmap().await?.has(feature) {
        return Ok(());
    }
    let text = format!("{action} needs a finished upgrade: run `nacre upgrade finish` first");
    Err(OpError::new(ErrorCode::NotSupported, text))
}

/// Refuses names that would be ambiguous in `pool/image@snapshot`.
fn check_name(what: &str, name: &str) -> Result<()> {
    let problem = match name {
        "" => "must not be empty".into(),
        name if name.len() > IMAGE_NAME_BYTES_MAX => {
            format!("has {} bytes, at most {IMAGE_NAME_BYTES_MAX} are allowed", name.len())
        }
        name if name.contains(['/', '@']) || name.chars().any(char::is_control) => {
            "must not contain '/', '@' or control characters".into()
        }
        _ => return Ok(()),
    };
    Err(OpError::new(
        ErrorCode::InvalidArgument,
        format!("{what} name '{}' {problem}", shortened(name)),
    ))
}

fn shortened(name: &str) -> String {
    printable(name).chars().take(40).collect()
}

/// What others wrote, without what a terminal would obey.
fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).collect()
}

#[cfg(test)]
mod tests;
