//! The CSI driver and the Docker plugin as Kubernetes and Docker drive them: real processes, a real
//! cluster, real mounts, and the credential that `docs/guide/kubernetes-volumes.md` prescribes.
//! Root only.

mod clones;
mod copies;
mod docker;
mod encryption;
mod formatting;
mod kubelet;
mod limits;
mod publishing;
mod restarts;
mod rook;
mod shared;
mod upgrade;
