//! The CSI driver as the kubelet and the sidecars drive it: real processes, a real cluster, real
//! mounts, and the credential that `docs/guide/kubernetes.md` prescribes. Root only.

mod clones;
mod formatting;
mod kubelet;
mod publishing;
