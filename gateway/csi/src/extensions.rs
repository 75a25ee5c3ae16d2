//! The optional services that protect volumes, each with its messages.

pub(crate) mod identity;
pub(crate) mod metadata;
pub(crate) mod replication;

use nacre_node::{Copies, Kind, Refusal, Volumes};

fn copies(volumes: &dyn Volumes) -> Result<&dyn Copies, Refusal> {
    let text = "these volumes have neither mirrors nor lists of changed blocks";
    volumes.copies().ok_or_else(|| Refusal::new(Kind::Unsupported, text))
}
