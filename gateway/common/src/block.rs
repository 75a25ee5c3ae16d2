//! A block device that a gateway serves, and the values it exchanges with it.
//!
//! [`Export`] is object safe and single-threaded: methods return boxed local futures and take
//! `Rc<Self>`, so a future may outlive the connection that asked for it. Many futures of one export
//! run at the same time; nothing imposes an order between them.

use std::borrow::Cow;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;

use crate::Errno;

/// Longest read or write. NBD names 32 MiB as what every server should support; clients that are
/// told of more use it.
pub const MAX_PAYLOAD_BYTES: u32 = 64 << 20;
/// The store's block.
pub const PREFERRED_BLOCK_BYTES: u32 = 4096;

/// A boxed future on the local thread.
pub type ExportFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A block device being served.
///
/// Offsets and lengths are in bytes; the gateway has checked them against [`size`](Export::size),
/// [`block_sizes`](Export::block_sizes) and [`read_only`](Export::read_only) before it calls a
/// method, and no length is zero. `read` and `write` are at most `block_sizes().maximum` long;
/// `trim`, `write_zeroes`, `cache` and `block_status` may cover the whole export in one call and
/// must bound their own concurrency.
pub trait Export {
    /// Size in bytes, asked at every request: a grown export is usable at once.
    fn size(&self) -> u64;

    /// Whether writes, trims and zeroing are refused with `EPERM`.
    fn read_only(&self) -> bool {
        false
    }

    fn block_sizes(&self) -> BlockSizes {
        BlockSizes::default()
    }

    /// Shown to people; may be empty.
    fn description(&self) -> String {
        String::new()
    }

    /// Whether zeroing is certainly faster than writing zeroes. Where it is not, a client's
    /// fast-zero request fails with `ENOTSUP` and the client writes the zeroes itself.
    fn zeroes_fast(&self, no_hole: bool) -> bool {
        !no_hole
    }

    /// Reads `length` bytes. The segments must add up to exactly `length`.
    fn read(
        self: Rc<Self>,
        offset: u64,
        length: u32,
    ) -> ExportFuture<'static, Result<Vec<Segment>, Failure>>;

    /// Writes `data`; with `fua`, it must be durable when the future completes.
    fn write(
        self: Rc<Self>,
        offset: u64,
        data: Bytes,
        fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>>;

    /// Makes durable every write completed before this call, by whichever connection: clients may
    /// spread their requests over several.
    fn flush(self: Rc<Self>) -> ExportFuture<'static, Result<(), Failure>>;

    /// Drops a range the client no longer needs; it may read back as anything.
    fn trim(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>>;

    /// Makes a range read as zeroes; with `no_hole` its space stays provisioned.
    fn write_zeroes(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        no_hole: bool,
        fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>>;

    /// Describes the range from `offset` on: at least one extent, none empty. It may stop before
    /// `offset + length`, and should after a few thousand extents; clients ask again for the rest.
    fn block_status(
        self: Rc<Self>,
        offset: u64,
        length: u64,
    ) -> ExportFuture<'static, Result<Vec<Extent>, Failure>>;

    /// The names of the earlier states for which [`Export::changes`] works.
    fn bitmaps(&self) -> Vec<String> {
        Vec::new()
    }

    /// Like [`Export::block_status`], with `Data` for what may differ from an earlier state.
    fn changes(
        self: Rc<Self>,
        _bitmap: String,
        _offset: u64,
        _length: u64,
    ) -> ExportFuture<'static, Result<Vec<Extent>, Failure>> {
        Box::pin(async { Err(Failure::new(Errno::NotSupported, "the export has no bitmaps")) })
    }

    /// A hint that a range will be read soon.
    fn cache(
        self: Rc<Self>,
        _offset: u64,
        _length: u64,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Reports that a connection to this export has ended, and how.
    fn connection_ended(&self, _ending: Ending) {}
}

/// How a client's connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// The client said that it has finished.
    Disconnected,
    /// The other end closed the socket without saying so.
    Closed,
    /// The gateway or the network ended it. The client may connect again and continue.
    Interrupted,
}

/// A piece of what a read returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    Data(Bytes),
    /// This many bytes that read as zeroes, and need not cross the wire.
    Zero(u64),
}

impl Segment {
    /// How many bytes of the read it stands for, whether they are sent or not.
    pub fn length(&self) -> u64 {
        match self {
            Segment::Data(data) => data.len() as u64,
            Segment::Zero(length) => *length,
        }
    }
}

/// A run of bytes in one state of allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub length: u64,
    pub state: ExtentState,
}

/// Whether a run of bytes takes space, and whether it is known to read as zeroes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtentState {
    /// Allocated, contents unknown.
    Data,
    /// Allocated, reads as zeroes.
    Zero,
    /// Not allocated, reads as zeroes.
    Hole,
}

/// The sizes a client should respect, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockSizes {
    /// Every offset and length must be a multiple of it. A power of two up to 64 KiB.
    pub minimum: u32,
    /// Aligned requests of this size are efficient. A power of two, at least 512 and at least
    /// `minimum`.
    pub preferred: u32,
    /// The longest read or write; at least `preferred`, at most [`MAX_PAYLOAD_BYTES`].
    pub maximum: u32,
}

impl Default for BlockSizes {
    fn default() -> Self {
        BlockSizes { minimum: 1, preferred: PREFERRED_BLOCK_BYTES, maximum: MAX_PAYLOAD_BYTES }
    }
}

/// Why a request failed: a code, and a sentence for the client's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub errno: Errno,
    pub message: Cow<'static, str>,
}

impl Failure {
    /// A failure whose `message` reaches the client only where the protocol has room for one.
    pub fn new(errno: Errno, message: impl Into<Cow<'static, str>>) -> Failure {
        Failure { errno, message: message.into() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.errno)
    }
}

impl std::error::Error for Failure {}
