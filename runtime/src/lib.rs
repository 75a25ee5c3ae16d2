//! What drives the state machines of a Nacre daemon: disks, RocksDB and reactor loops. The network
//! half is in `nacre-net`, and is exported here under the same names.

pub mod disk;
pub mod driver;
pub mod host;
pub mod kv;
pub mod reserve;

pub use nacre_net::{clock, join, messenger, private, tls};
