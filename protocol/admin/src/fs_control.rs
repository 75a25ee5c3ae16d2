//! Administrators' control of a tree at the monitors: snapshot limits, the read-only state of a
//! mirror's copy, rollback and flattening. Level 3.
//!
//! A manager's changes, except a limit, fail with `Busy` while the subvolume is open.
//! `nacre_client::fs::tree::Tree` closes it first.

use crate::fs_tree::{Get, Tree};
use crate::{Answer, Command};
use serde::{Deserialize, Serialize};

/// The settings of a tree, and the work that precedes its next mount.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Control {
    /// The subvolume is a mirror's copy, which only the mirror job writes.
    pub read_only: bool,
    /// Without a limit of its own, a subvolume has that of its file system.
    pub mkdir_snapshots_max: Option<u32>,
    pub rewrite: Option<Rewrite>,
    /// Why the last rewrite was abandoned, or why the present one is being repeated.
    pub failure: Option<String>,
}

impl Control {
    fn is_default(&self) -> bool {
        *self == Control::default()
    }
}

/// What a metadata server does to a subvolume's objects before it serves them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Rewrite {
    /// Both are snapshot IDs of the data pool. An object that has seen `marker` is rolled back.
    Rollback {
        snapshot: u64,
        marker: u64,
    },
    Flatten,
}

/// The whole reply to [`Get`], whose released type cannot gain a field.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Controlled {
    #[serde(flatten)]
    pub tree: Tree,
    #[serde(default, skip_serializing_if = "Control::is_default")]
    pub control: Control,
}

impl Controlled {
    pub fn new(tree: Tree, control: Control) -> Controlled {
        Controlled { tree, control }
    }
}

impl Answer for Controlled {}

macro_rules! tree_commands {
    ($($(#[$doc:meta])* $name:ident { $($field:ident: $kind:ty),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Serialize, Deserialize)]
        #[non_exhaustive]
        pub struct $name {
            pub tree: u32,
            $(pub $field: $kind),*
        }

        impl $name {
            pub fn new(tree: u32, $($field: $kind),*) -> $name {
                $name { tree, $($field),* }
            }
        }
    )*};
}

tree_commands! {
    /// [`Get`], with the tree's [`Control`].
    GetControlled {}
    /// Sets [`Control::mkdir_snapshots_max`]. Existing snapshots stay.
    LimitSnapshots { max: Option<u32> }
    /// Sets [`Control::read_only`].
    SetReadOnly { read_only: bool }
    /// Gives a subvolume another name.
    Rename { name: String }
    /// Starts a rollback to the snapshot with this ID, if [`Control::read_only`] is as given. A
    /// repetition with the same random `token` does nothing.
    Rollback { snapshot: u64, read_only: bool, token: u64 }
    /// Starts to make a clone independent of its ancestors.
    Flatten {}
    /// A server's renaming of a snapshot. `from` keeps a delayed duplicate from undoing the next.
    RenameSnapshot { run: u64, id: u64, from: String, to: String }
    /// A server's report of a [`Rewrite`]. After a failure it `continues`, or is abandoned.
    Rewritten { run: u64, failure: Option<String>, continues: bool }
}

impl Command for GetControlled {
    type Answer = Controlled;
    const WORDS: &'static str = Get::WORDS;
}
