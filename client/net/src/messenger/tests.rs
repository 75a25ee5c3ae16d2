//! Two or more messengers on loopback, in one thread.

mod bulk;
mod faults;
mod follow;
mod greed;
mod kit;
mod paths;
mod probes;
mod relays;
mod traffic;
