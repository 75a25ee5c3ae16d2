//! What the catalogue knows of encrypted volumes: which they are, and the room for their header.
//! Only the nodes have their keys.

use super::catalogue::{Catalogue, Result, invalid};
use super::notes::{Found, note_parameters};
use super::refusal;
use nacre_client::image::Metadata;
use nacre_node::{LUKS_HEADER_BYTES, NewVolume};
use nacre_types::Feature;

impl Found {
    pub fn is_encrypted(&self) -> bool {
        self.parameters().contains_key(NewVolume::ENCRYPTED)
    }

    /// What the image has beyond the volume's size.
    pub fn header_bytes(&self) -> u64 {
        if self.is_encrypted() { LUKS_HEADER_BYTES } else { 0 }
    }

    /// The size that the volume's user sees.
    pub fn usable_bytes(&self) -> u64 {
        self.image.size.saturating_sub(self.header_bytes())
    }

    /// The metadata of a snapshot's image, which is encrypted if this one is.
    pub fn snapshot_notes<const N: usize>(&self, notes: [(&str, String); N]) -> Metadata {
        let (mut notes, mut inherited) =
            (notes.map(|(name, text)| (name.to_owned(), text)).into(), self.parameters());
        inherited.retain(|name, _| name == NewVolume::ENCRYPTED);
        note_parameters(&mut notes, &inherited);
        notes
    }
}

impl Catalogue {
    /// Checks a new volume's encryption, and returns the size of its header.
    pub(super) async fn check_encryption(
        &self,
        wanted: &NewVolume,
        source: Option<&Found>,
    ) -> Result<u64> {
        let asked = wanted.parameters.get(NewVolume::ENCRYPTED);
        if let Some(source) = source.filter(|source| source.is_encrypted() != asked.is_some()) {
            let not = if source.is_encrypted() { "" } else { "not " };
            return invalid(format!(
                "the source of '{}' was {not}created encrypted, and a clone shares its blocks: use a \
                 StorageClass that is {not}encrypted, or copy the data in a pod",
                wanted.name
            ));
        }
        match asked.map(String::as_str) {
            None => Ok(0),
            Some("true")
                if self
                    .cluster
                    .latest_osdmap()
                    .await
                    .map_err(refusal)?
                    .has(Feature::ImageManagement) =>
            {
                Ok(LUKS_HEADER_BYTES)
            }
            Some("true") => {
                invalid("volumes can be encrypted only after `nacre upgrade finish`".into())
            }
            Some(other) => invalid(format!("encrypted must be \"true\" or absent, not {other:?}")),
        }
    }
}
