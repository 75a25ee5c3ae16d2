//! The balancer on osdmaps without daemons.

mod cluster;
mod limits;
mod required;
mod spread;
