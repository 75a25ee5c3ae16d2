//! The balancer on osdmaps without daemons.

mod cluster;
mod limits;
mod obstacles;
mod required;
mod spread;
