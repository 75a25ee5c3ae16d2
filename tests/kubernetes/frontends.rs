//! The CSI driver, the Docker plugin and the mounts below both, call by call, on the real volume
//! backend. All tests share one cluster. Those that mount need root.

mod backend;
mod csi;
mod docker;
mod mounts;
