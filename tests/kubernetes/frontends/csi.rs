//! The CSI driver as its callers see it: over its socket, with real devices and file systems.

mod client;
mod crashes;
mod life;
mod refusals;
mod registration;
mod repeated;
