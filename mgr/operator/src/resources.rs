//! The custom resources: their specs and statuses, their definitions, and Rook's forms of them.
//!
//! Fields have Rook's names wherever they mean the same. The doc comments of the spec and status
//! types are also the text of `kubectl explain` and of the field reference.

mod cluster;
mod convert;
mod crd;
mod erasure;
mod kind;
mod parse;
mod pools;
mod rook;
mod status;
mod validate;

pub use cluster::*;
pub use convert::{ConvertError, convert};
pub use crd::{crds, crds_yaml};
pub use kind::{Api, Kind};
pub use parse::{Invalid, Parsed, Spec, parse, parse_with_erasure};
pub use pools::*;
pub use status::*;
