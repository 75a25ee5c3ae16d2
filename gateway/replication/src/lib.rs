//! Bucket replication, and the import of buckets from other stores.
//!
//! This crate is internal: its items can change in any release.

use nacre_admin::job::{Job, Outcome};
use nacre_console::Context;

pub fn run_job(_: &Context, _: &Job) -> anyhow::Result<Outcome> {
    anyhow::bail!("this is not supported yet")
}
