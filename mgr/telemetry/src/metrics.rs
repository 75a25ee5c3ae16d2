//! A process's own metrics, and the messages that carry them to and from the monitors.

pub mod process;
pub mod protocol;
mod push;

pub use protocol::{fetch, fetch_token};
pub use push::Pusher;
