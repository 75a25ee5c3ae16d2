//! What the catalogue knows of encrypted volumes: which they are, and the room for their header.
//! Only the nodes have their keys.

use super::catalogue::{Catalogue, Result, invalid};
use super::notes::{Found, note_parameters};
use super::refusal;
use nacre_client::image::Metadata;
use nacre_node::{LUKS_HEADER_BYTES, NewVolume};
use nacre_types::Feature;

/// The size of the header of an image that a node has found encrypted, and of its descendants.
const HEADER: &str = "volume.luks-header";

impl Found {
    /// This never changes, so it can be a part of the volume's ID.
    pub fn was_created_encrypted(&self) -> bool {
        self.parameters().contains_key(NewVolume::ENCRYPTED)
    }

    fn is_encrypted(&self) -> bool {
        self.header_bytes() > 0
    }

    /// What the image has beyond the volume's size.
    pub fn header_bytes(&self) -> u64 {
        let noted = self.note(HEADER).and_then(|text| text.parse::<u32>().ok());
        noted.map_or(LUKS_HEADER_BYTES * u64::from(self.was_created_encrypted()), u64::from)
    }

    /// The parameters as callers see them.
    pub fn present_parameters(&self) -> Metadata {
        let encrypted = self.is_encrypted().then(|| (NewVolume::ENCRYPTED.into(), "true".into()));
        self.parameters().into_iter().chain(encrypted).collect()
    }

    /// The metadata that a clone inherits.
    pub fn header_note(&self) -> Option<(String, String)> {
        self.note(HEADER).map(|bytes| (HEADER.into(), bytes.into()))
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
        notes.extend(self.header_note());
        notes
    }
}

impl Catalogue {
    /// An earlier release would take an encrypted volume for a damaged one, or give it the wrong size.
    async fn check_level(&self) -> Result<()> {
        match self.cluster.latest_osdmap().await.map_err(refusal)?.has(Feature::Encryption) {
            true => Ok(()),
            false => invalid("volumes can be encrypted only after `nacre upgrade finish`".into()),
        }
    }

    pub(super) async fn note_encrypted(&self, id: &str, header_bytes: u64) -> Result<()> {
        self.check_level().await?;
        let found = self.locate(id).await?;
        let change = found.pool.change_image_metadata(&found.image.name, |metadata| {
            metadata.insert(HEADER.into(), header_bytes.to_string());
            Ok(())
        });
        change.await.map(drop).map_err(refusal)
    }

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
                "the source of '{}' is {not}encrypted, and a clone shares its blocks: use a \
                 StorageClass that is {not}encrypted, or copy the data in a pod",
                wanted.name
            ));
        }
        match asked.map(String::as_str) {
            None => Ok(0),
            Some("true") => self.check_level().await.map(|()| LUKS_HEADER_BYTES),
            Some(other) => invalid(format!("encrypted must be \"true\" or absent, not {other:?}")),
        }
    }
}
