//! What the monitors' catalogue says about the tree, and the first start of a clone.

use super::Mds;
use crate::place::{Place, key};
use crate::view::Outcome;
use bytes::Bytes;
use nacre_admin::fs_tree::Tree;
use nacre_types::Feature;

impl Mds {
    /// Takes the tree's layout and snapshots. Call it before the first step.
    pub(crate) fn with_tree(mut self, tree: &Tree) -> Mds {
        if tree.subvolume.is_some() {
            self.raise_level(Feature::Subvolumes.level());
        }
        if !tree.snapshots.is_empty() {
            self.raise_level(Feature::FsSnapshots.level());
        }
        self.snapshots.set_table(tree.snapshots.clone());
        Mds { layout: tree.subvolume.clone(), ..self }
    }

    /// A clone starts with the sessions of its source. Their files count as those of lost writers.
    pub(super) fn drop_inherited_sessions(&mut self) {
        let own = Bytes::copy_from_slice(&self.config.fs.to_be_bytes());
        let main = self.table.rows(Place::Main).expect("it was read");
        let is_clone = self.layout.as_ref().is_some_and(|layout| !layout.sources.is_empty());
        if !is_clone || main.get(key::SESSIONS_OWNER) == Some(&own) {
            return;
        }
        let removed =
            main.keys().filter(|key| key::is_of_session(key)).map(|key| (key.clone(), None));
        let rows = removed.chain([(key::SESSIONS_OWNER.into(), Some(own))]).collect();
        self.commit(Outcome { rows: [(Place::Main, rows)].into(), ..Outcome::default() });
        self.former_writers.clear();
    }
}
