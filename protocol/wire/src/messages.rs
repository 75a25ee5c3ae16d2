//! The bodies of all messages but object operations (see `op`), by who speaks them.

mod files;
mod monitor;
mod peer;
mod quotas;
mod snapshots;
mod takeover;
mod write_behind;

pub use files::*;
pub use monitor::*;
pub use peer::*;
pub use quotas::*;
pub use snapshots::*;
pub use takeover::*;
pub use write_behind::*;
