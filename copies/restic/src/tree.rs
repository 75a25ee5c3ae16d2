//! A tree is one directory: a blob with the JSON of its nodes, sorted by name.
//!
//! restic ignores the fields that begin with `nacre`, and keeps them when it copies or repacks.

use crate::Id;
use crate::text::{base64, nanoseconds, or_default, quoted};
use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

const TYPE_MASK: u32 = 0o170_000;
/// The types of files in restic, in `st_mode` and in Go's `FileMode`.
const TYPES: [(&str, u32, u32); 7] = [
    ("file", 0o100_000, 0),
    ("dir", 0o040_000, 1 << 31),
    ("symlink", 0o120_000, 1 << 27),
    ("dev", 0o060_000, 1 << 26),
    ("chardev", 0o020_000, 1 << 26 | 1 << 21),
    ("fifo", 0o010_000, 1 << 25),
    ("socket", 0o140_000, 1 << 24),
];
/// Setuid, setgid and sticky, in `st_mode` and in Go.
const FLAGS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    #[serde(with = "quoted")]
    pub name: Vec<u8>,
    #[serde(rename = "type")]
    pub kind: String,
    /// In Go's form: see [`Node::unix_mode`].
    pub mode: u32,
    #[serde(with = "nanoseconds")]
    pub mtime: i64,
    #[serde(with = "nanoseconds")]
    pub atime: i64,
    #[serde(with = "nanoseconds")]
    pub ctime: i64,
    pub uid: u32,
    pub gid: u32,
    /// With `device_id`, it tells which names are hard links.
    pub inode: u64,
    pub device_id: u64,
    pub links: u64,
    pub size: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub linktarget: String,
    #[serde(with = "base64", skip_serializing_if = "is_default")]
    pub linktarget_raw: Vec<u8>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub extended_attributes: Vec<Attribute>,
    #[serde(skip_serializing_if = "is_default")]
    pub device: u64,
    #[serde(deserialize_with = "or_default")]
    pub content: Vec<Id>,
    #[serde(skip_serializing_if = "is_default")]
    pub subtree: Option<Id>,
    #[serde(skip_serializing_if = "is_default")]
    pub nacre_quota: Quota,
}

/// A directory's limits, or 0.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Quota {
    pub bytes: u64,
    pub files: u64,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Attribute {
    name: String,
    #[serde(with = "base64", skip_serializing_if = "is_default")]
    nacre_name_raw: Vec<u8>,
    #[serde(with = "base64")]
    pub value: Vec<u8>,
}

/// The text of some bytes, and the bytes too if they are not UTF-8.
fn text_and_raw(bytes: &[u8]) -> (String, Vec<u8>) {
    let raw = str::from_utf8(bytes).map_or_else(|_| bytes.to_vec(), |_| Vec::new());
    (String::from_utf8_lossy(bytes).into(), raw)
}

impl Attribute {
    pub fn new(name: &[u8], value: &[u8]) -> Attribute {
        let (name, nacre_name_raw) = text_and_raw(name);
        Attribute { name, nacre_name_raw, value: value.into() }
    }

    pub fn name(&self) -> &[u8] {
        if self.nacre_name_raw.is_empty() { self.name.as_bytes() } else { &self.nacre_name_raw }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "T: Deserialize<'de>"))]
struct Tree<T> {
    #[serde(deserialize_with = "or_default")]
    nodes: Vec<T>,
}

/// The blobs that a node names. It is much smaller than the node, and faster to decode.
#[derive(Deserialize)]
pub struct References {
    #[serde(default, deserialize_with = "or_default")]
    pub content: Vec<Id>,
    pub subtree: Option<Id>,
}

impl References {
    pub fn decode_tree(json: &[u8]) -> Result<Vec<References>> {
        Ok(serde_json::from_slice::<Tree<References>>(json)?.nodes)
    }
}

impl Node {
    pub fn new(name: &[u8], unix_mode: u32) -> Node {
        let found = TYPES.iter().find(|(_, unix, _)| *unix == unix_mode & TYPE_MASK);
        let (kind, _, bits) = found.unwrap_or(&TYPES[0]);
        let flags = FLAGS.iter().filter(|(unix, _)| unix_mode & unix != 0);
        let mode = flags.fold(bits | unix_mode & 0o777, |mode, (_, go)| mode | go);
        Node { name: name.into(), kind: (*kind).into(), mode, links: 1, ..Node::default() }
    }

    /// A file that only its owner may read.
    pub fn file(name: &[u8], size: u64, content: Vec<Id>) -> Node {
        Node { size, content, ..Node::new(name, 0o100_600) }
    }

    pub fn directory(name: &[u8], subtree: Id) -> Node {
        Node { subtree: Some(subtree), ..Node::new(name, 0o040_700) }
    }

    pub fn is_file(&self) -> bool {
        self.kind == "file"
    }

    pub fn unix_mode(&self) -> Result<u32> {
        let found = TYPES.iter().find(|(kind, ..)| *kind == self.kind);
        let (_, bits, _) = found.with_context(|| format!("unknown file type {:?}", self.kind))?;
        let flags = FLAGS.iter().filter(|(_, go)| self.mode & go != 0);
        Ok(flags.fold(bits | self.mode & 0o777, |mode, (unix, _)| mode | unix))
    }

    pub fn set_target(&mut self, target: &[u8]) {
        (self.linktarget, self.linktarget_raw) = text_and_raw(target);
    }

    pub fn target(&self) -> &[u8] {
        if self.linktarget_raw.is_empty() {
            self.linktarget.as_bytes()
        } else {
            &self.linktarget_raw
        }
    }

    /// Whether a file on Linux can have this name.
    pub fn is_valid_name(name: &[u8]) -> bool {
        let is_plain = !name.contains(&b'/') && !name.contains(&0);
        is_plain && name.len() <= 255 && !matches!(name, b"" | b"." | b"..")
    }

    pub fn encode_tree(mut nodes: Vec<Node>) -> Result<Vec<u8>> {
        nodes.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        ensure!(nodes.is_sorted_by(|a, b| a.name < b.name), "a directory has a name twice");
        let mut json = serde_json::to_vec(&Tree { nodes })?;
        json.push(b'\n');
        Ok(json)
    }

    pub fn decode_tree(json: &[u8]) -> Result<Vec<Node>> {
        Ok(serde_json::from_slice::<Tree<Node>>(json)?.nodes)
    }
}
