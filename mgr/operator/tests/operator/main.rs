//! Tests of the operator that need no Kubernetes cluster.

mod csi;
mod manifests;
mod planner;
mod render;
mod resources;
