//! Two or more messengers on loopback, in one thread.

mod faults;
mod follow;
mod greed;
mod kit;
mod traffic;
