//! The bodies of all messages but object operations (see `op`), by who speaks them.

mod files;
mod monitor;
mod peer;
mod quotas;
mod snapshots;
mod takeover;

pub use files::*;
pub use monitor::*;
pub use peer::*;
pub use quotas::*;
pub use snapshots::*;
pub use takeover::*;
