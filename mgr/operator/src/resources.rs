//! The custom resources: their specs and statuses, their definitions, and Rook's forms of them.
//!
//! Fields have Rook's names wherever they mean the same. The doc comments of the internal specs
//! and of the statuses are also the text of `kubectl explain` and of the field reference.

mod admission;
mod cluster;
pub(crate) mod companions;
mod convert;
mod copies;
mod crd;
mod kind;
pub(crate) mod layout;
pub(crate) mod nfs;
mod parse;
mod pools;
pub(crate) mod released;
pub(crate) mod rook;
pub(crate) mod scheduling;
pub(crate) mod spec;
mod status;
mod validate;

pub use admission::policies_yaml;
pub use cluster::*;
pub use convert::{ConvertError, convert};
pub(crate) use copies::{BACKUP_SCHEDULE, RBD_MIRROR, check_rbd_mirror};
pub use copies::{BackupScheduleSpec, Mirroring, Retention};
pub use crd::{all_crds, bucket_crds_yaml, crds, crds_yaml};
pub use kind::{Api, Kind};
pub use parse::{Invalid, Parsed, Spec, Whole, parse, parse_whole, parse_with_erasure};
pub use pools::*;
pub use released::{Console, Endpoints, MoreResources, Tuning};
pub use status::*;
