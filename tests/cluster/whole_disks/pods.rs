//! `nacre pod`, without Kubernetes: the tests play the operator and the kubelet.

mod clients;
mod disks;
mod monitors;
mod node;
