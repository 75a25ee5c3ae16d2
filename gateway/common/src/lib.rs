//! What the gateways share: the block device behind them, the sockets before them, and sizes as
//! people write them.
//!
//! The crate knows neither a protocol nor the cluster.

mod block;
mod errno;
pub mod listener;
pub mod reactors;
mod size;

pub use block::{
    BlockSizes, Export, ExportFuture, Extent, ExtentState, Failure, MAX_PAYLOAD_BYTES,
    PREFERRED_BLOCK_BYTES, Segment,
};
pub use errno::Errno;
pub use size::parse_size;
