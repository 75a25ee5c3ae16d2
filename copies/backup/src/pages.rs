//! A sorted list of any number of objects, in directories of about 500 that keep memory bounded.
//!
//! A page has `index.json`, `current/KEY` for keys that are paths, and `other/POSITION` for the
//! rest. It ends where the hash of a key says so, so that a new key changes only its own page.

use crate::folder::Folder;
use crate::repository::Repository;
use anyhow::{Context as _, Result};
use nacre_restic::text::{base64, quoted};
use nacre_restic::{Id, Node};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::rc::Rc;

const INDEX: &str = "index.json";
const ENTRIES_MEAN: u16 = 512;
const PAGE_BYTES_MAX: usize = 2 << 20;
/// Objects that are read or written at once.
pub const OBJECTS_AT_ONCE: usize = 12;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Entry {
    #[serde(with = "quoted")]
    pub key: Vec<u8>,
    /// Entries ascend by this, and then descend by `version`.
    #[serde(with = "base64")]
    pub position: Vec<u8>,
    pub version: u64,
    /// It is neither an old version nor a delete marker.
    pub is_current: bool,
    /// It is encrypted with a key that only its S3 client has.
    pub is_opaque: bool,
    pub modified_ms: u64,
    pub size: u64,
    pub content: Vec<Id>,
    /// What else its kind of object needs for a restore.
    #[serde(with = "base64")]
    pub record: Vec<u8>,
    /// The xattrs and the omap of a plain object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attributes: Option<Node>,
    /// The tags of an S3 object, by which lifecycle rules select it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<[String; 2]>,
}

impl Entry {
    pub fn file(&self) -> Node {
        let mtime = self.modified_ms.cast_signed().saturating_mul(1_000_000);
        Node { mtime, ..Node::file(b"", self.size, self.content.clone()) }
    }
}

#[derive(Default)]
pub struct PageWriter {
    pages: Vec<Node>,
    entries: Vec<Entry>,
    bytes: usize,
}

impl PageWriter {
    pub async fn push(&mut self, repository: &Rc<Repository>, entry: Entry) -> Result<()> {
        self.bytes += 500 + 4 * entry.key.len() + entry.record.len() + 70 * entry.content.len();
        let hash = Id::of(&[&entry.position[..], &entry.version.to_le_bytes()].concat());
        self.entries.push(entry);
        if hash.prefix().is_multiple_of(ENTRIES_MEAN) || self.bytes > PAGE_BYTES_MAX {
            self.end_page(repository).await?;
        }
        Ok(())
    }

    async fn end_page(&mut self, repository: &Rc<Repository>) -> Result<()> {
        let mut folder = Folder::default();
        folder.insert(INDEX.as_bytes(), &repository.save_json(INDEX, &self.entries).await?);
        // A prune keeps only the blobs that a node names, so every entry needs one.
        for (number, entry) in self.entries.drain(..).enumerate() {
            let (file, path) = (entry.file(), [b"current/", &entry.key[..]].concat());
            if !(entry.is_current && !entry.is_opaque && folder.insert(&path, &file)) {
                folder.insert(format!("other/{number}").as_bytes(), &file);
            }
            if let Some(attributes) = &entry.attributes {
                folder.insert(format!("other/{number}.attributes").as_bytes(), attributes);
            }
        }
        let name = format!("{:08}", self.pages.len());
        self.pages.push(Node::directory(name.as_bytes(), folder.save(repository).await?));
        self.bytes = 0;
        Ok(())
    }

    pub async fn finish(mut self, repository: &Rc<Repository>) -> Result<Vec<Node>> {
        if !self.entries.is_empty() {
            self.end_page(repository).await?;
        }
        Ok(self.pages)
    }
}

pub struct PageReader<'a> {
    repository: &'a Repository,
    pages: VecDeque<Id>,
    entries: VecDeque<Entry>,
}

impl<'a> PageReader<'a> {
    /// Without a tree, the list is empty.
    pub async fn open(repository: &'a Repository, tree: Option<Id>) -> Result<PageReader<'a>> {
        let mut pages = VecDeque::new();
        if let Some(tree) = tree {
            pages.extend(repository.load_tree(tree).await?.iter().filter_map(|node| node.subtree));
        }
        Ok(PageReader { repository, pages, entries: VecDeque::new() })
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<Entry>>> {
        let Some(page) = self.pages.pop_front() else { return Ok(None) };
        self.repository.load_json(page, INDEX).await.map(Some)
    }

    /// Finds an entry. Calls must come in the order of the list.
    pub async fn seek(&mut self, position: &[u8], version: u64) -> Result<Option<Entry>> {
        loop {
            let Some(first) = self.entries.front() else {
                let Some(page) = self.next_page().await? else { return Ok(None) };
                self.entries = page.into();
                continue;
            };
            let order =
                (&first.position[..], Reverse(first.version)).cmp(&(position, Reverse(version)));
            let passed = self.entries.pop_front_if(|_| order.is_le());
            if order.is_ge() {
                return Ok(passed);
            }
        }
    }

    pub async fn current(mut self, key: &[u8]) -> Result<Entry> {
        loop {
            let missing = || format!("the backup has no object '{}'", String::from_utf8_lossy(key));
            let mut entries = self.next_page().await?.with_context(missing)?.into_iter();
            if let Some(entry) = entries.find(|entry| entry.is_current && entry.key == key) {
                return Ok(entry);
            }
        }
    }
}
