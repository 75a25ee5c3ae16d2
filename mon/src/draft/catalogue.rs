//! The subvolume catalogue as a draft leaves it.

use super::Draft;
use crate::service::catalogue::{Catalogue, CatalogueChange, Edit, StoredSubvolume};
use nacre_types::Feature;

impl Draft<'_> {
    pub fn catalogue(&self) -> &Catalogue {
        self.catalogue.as_ref().unwrap_or(&self.state.catalogue)
    }

    /// The caller has checked the level.
    pub fn edit_catalogue(&mut self, tree: u32, edit: Edit) {
        assert!(self.has(Feature::Subvolumes), "older monitors would drop the change");
        let change = CatalogueChange { tree, edit: Some(edit) };
        self.catalogue.get_or_insert_with(|| self.state.catalogue.clone()).apply(change.clone());
        self.catalogue_changes.push(change);
    }

    /// Changes the record of a subvolume, if there is one.
    pub fn edit_subvolume(&mut self, id: u32, edit: impl FnOnce(&mut StoredSubvolume)) {
        let Some(before) = self.catalogue().subvolume(id) else { return };
        let mut record = before.clone();
        edit(&mut record);
        if record != *before {
            self.edit_catalogue(id, Edit::PutSubvolume(record));
        }
    }

    /// Keeps only the first `count` changes.
    pub(super) fn truncate_catalogue(&mut self, count: usize) {
        if count < self.catalogue_changes.len() {
            self.catalogue_changes.truncate(count);
            let catalogue = self.catalogue.insert(self.state.catalogue.clone());
            self.catalogue_changes.iter().for_each(|change| catalogue.apply(change.clone()));
        }
    }
}
