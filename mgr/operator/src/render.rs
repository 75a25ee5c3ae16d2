//! Kubernetes objects as pure functions of the specs.
//!
//! A pod's template contains nothing that changes while the cluster runs, such as the monitors'
//! addresses, so a daemon restarts only when its spec or image changes. Only agents, OSDs and the
//! CSI driver's node pods are privileged, and no storage daemon has a service account token.

mod budgets;
pub(crate) mod claims;
mod context;
pub mod csi;
mod daemons;
mod frontends;
mod monitoring;
pub(crate) mod nfs;
mod pod;
pub(crate) mod scheduling;
mod secrets;
mod tuning;

pub use budgets::{mds_budget, mon_budget, osd_budget, s3_budget};
pub use claims::CLAIM_DEVICE_FILE;
pub use context::*;
#[doc(hidden)]
pub use daemons::separate_probe;
pub use daemons::{MON_PORT, STORAGE_VARIABLE, agent, mds, mon, mon_service, osd, recovery_port};
pub use frontends::{add_endpoints, dashboard, dashboard_service, s3, s3_service, toolbox};
pub use monitoring::{metrics_service, prometheus_rule, service_monitor};
pub use pod::{RUN_DIR, SECRET_DIR};
pub use secrets::*;
pub use tuning::tune;
