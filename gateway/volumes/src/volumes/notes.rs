//! What an image's metadata says of it as a volume.

use nacre_client::image::{ImageInfo, Metadata};
use nacre_client::{Image, Pool};
use nacre_node::Source;
use std::collections::BTreeMap;

pub const KIND: &str = "volume.kind";
pub const BYTES: &str = "volume.bytes";
pub const SOURCE: &str = "volume.source";
/// Of a snapshot that was taken with others: their group, the attempt, and how many they are.
pub const GROUP: &str = "volume.group";
pub const GROUP_ATTEMPT: &str = "volume.group.attempt";
pub const GROUP_MEMBERS: &str = "volume.group.members";
pub const STATE: &str = "volume.state";
/// The driver has started mkfs, and nobody else has opened the image for writing since. Earlier
/// releases wrote `formatting`, which proves nothing: they left it on whatever was written later.
pub const FORMATTING: &str = "mkfs-started";
/// The ID of the newest snapshot at the start of mkfs. Up to it, all are empty.
pub const BLANK_UNTIL: &str = "volume.blank-until";
/// Begins the names of what was asked for when it was made.
const PARAMETER: &str = "volume.parameter.";
/// Begins the names of what may be changed later.
const CHANGEABLE: &str = "volume.changeable.";

/// What an image is to callers.
pub const VOLUME: &str = "volume";
pub const SNAPSHOT: &str = "snapshot";

/// An image, and where it is.
pub struct Found {
    pub pool: Pool,
    pub image: ImageInfo,
}

impl Found {
    pub fn note(&self, name: &str) -> Option<&str> {
        self.image.metadata.get(name).map(String::as_str)
    }

    /// Whether mkfs has started, and no snapshot was taken since.
    pub fn is_formatting(&self) -> bool {
        let blank_until = self.note(BLANK_UNTIL).and_then(|id| id.parse::<u64>().ok());
        self.note(STATE) == Some(FORMATTING)
            && self.image.snapshots.iter().all(|one| Some(one.id) <= blank_until)
    }

    pub fn source(&self) -> Option<Source> {
        source(&self.image.metadata)
    }

    pub fn parameters(&self) -> BTreeMap<String, String> {
        parameters(&self.image.metadata)
    }

    pub fn changeable(&self, name: &str) -> Option<&str> {
        changeable(&self.image.metadata, name)
    }
}

pub fn source(metadata: &Metadata) -> Option<Source> {
    let (kind, id) = metadata.get(SOURCE)?.split_once(' ')?;
    let id = id.to_owned();
    Some(if kind == SNAPSHOT { Source::Snapshot(id) } else { Source::Volume(id) })
}

pub fn parameters(metadata: &Metadata) -> BTreeMap<String, String> {
    let parameter = |(name, text): (&String, &String)| {
        Some((name.strip_prefix(PARAMETER)?.to_owned(), text.clone()))
    };
    metadata.iter().filter_map(parameter).collect()
}

pub fn changeable<'a>(metadata: &'a Metadata, name: &str) -> Option<&'a str> {
    metadata.get(&format!("{CHANGEABLE}{name}")).map(String::as_str)
}

/// Notes that an image holds somebody's data from now on, whatever was begun on it.
pub async fn clear_formatting(image: &Image) -> nacre_client::Result<()> {
    if !image.info().metadata.contains_key(STATE) {
        return Ok(());
    }
    let clear = |metadata: &mut Metadata| {
        metadata.remove(STATE);
        Ok(())
    };
    image.pool().change_image_metadata(&image.name(), clear).await.map(drop)
}

pub fn source_text(source: &Source) -> String {
    match source {
        Source::Snapshot(id) => format!("{SNAPSHOT} {id}"),
        Source::Volume(id) => format!("{VOLUME} {id}"),
    }
}

pub fn note_parameters(metadata: &mut Metadata, parameters: &BTreeMap<String, String>) {
    let noted = parameters.iter().map(|(name, text)| (format!("{PARAMETER}{name}"), text.clone()));
    metadata.extend(noted);
}

pub fn note_changeable(metadata: &mut Metadata, values: &BTreeMap<String, String>) {
    let noted = values.iter().map(|(name, text)| (format!("{CHANGEABLE}{name}"), text.clone()));
    metadata.extend(noted);
}
