//! Volumes for Kubernetes and Docker. The scripts in this folder run Kubernetes itself.

mod csi;
mod frontends;
mod image;
mod roster;
