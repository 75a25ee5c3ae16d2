//! Small records in a tree: accounts, access keys, names of buckets. A record is the content of an
//! object, and changes on condition that it is still the one that was seen.

use crate::tree::Tree;
use crate::{Acl, Error, Result};
use bytes::Bytes;
use nacre_index::{Condition, Delete, Get, List, Object, Put, Reason, Target};
use prost::Message;

/// What is stored of an account, under its name in the tree `users`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UserRecord {
    #[prost(uint64, tag = "1")]
    pub created_ms: u64,
}

/// What is stored of an access key, under its id in the tree `keys`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyRecord {
    #[prost(uint64, tag = "1")]
    pub created_ms: u64,
    #[prost(string, tag = "2")]
    pub user: String,
    /// The secret as whoever made the key sealed it.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret: Bytes,
    /// A policy that limits what the key may do; empty if it has all rights of its account.
    #[prost(string, tag = "4")]
    pub policy: String,
}

/// What is stored of a bucket, under its name in the tree `names`. It outlasts the bucket while
/// something is left to clear away.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BucketRecord {
    #[prost(uint64, tag = "1")]
    pub created_ms: u64,
    #[prost(string, tag = "2")]
    pub owner: String,
    /// Of its tree; empty once the bucket is gone.
    #[prost(bytes = "bytes", tag = "3")]
    pub id: Bytes,
    /// Somebody is finding out whether it is empty.
    #[prost(bool, tag = "4")]
    pub removing: bool,
    /// See [`nacre_index::Versioning`].
    #[prost(enumeration = "nacre_index::Versioning", tag = "5")]
    pub versioning: i32,
    /// Trees of buckets of that name which are gone, until nothing is left of them.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub remains: Vec<Bytes>,
    /// Absent: the bucket is its owner's alone.
    #[prost(message, optional, tag = "7")]
    pub acl: Option<Acl>,
    #[prost(message, repeated, tag = "8")]
    pub settings: Vec<Setting>,
    /// A tree that is being made for the bucket; empty once it is there.
    #[prost(bytes = "bytes", tag = "9")]
    pub making: Bytes,
}

/// A document that somebody gave a bucket, which gateways read: its policy, its rules for browsers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Setting {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub document: String,
}

impl BucketRecord {
    /// The document that the bucket was given under that name, if any.
    pub fn setting(&self, name: &str) -> Option<&str> {
        let setting = self.settings.iter().find(|setting| setting.name == name)?;
        Some(&setting.document)
    }

    /// Puts a document in the place of the one of that name, or of none.
    pub fn set(&mut self, name: &str, document: Option<String>) {
        self.settings.retain(|setting| setting.name != name);
        let new = document.map(|document| Setting { name: name.into(), document });
        self.settings.extend(new);
    }
}

/// What a listing tells of a record without reading it.
pub(crate) trait Record: Message + Default {
    fn created_ms(&self) -> u64 {
        0
    }

    fn owner(&self) -> &str {
        ""
    }

    /// It stands for something that is there.
    fn is_live(&self) -> bool {
        true
    }
}

impl Record for UserRecord {
    fn created_ms(&self) -> u64 {
        self.created_ms
    }

    fn owner(&self) -> &str {
        ""
    }
}

impl Record for KeyRecord {
    fn created_ms(&self) -> u64 {
        self.created_ms
    }

    fn owner(&self) -> &str {
        &self.user
    }
}

impl Record for BucketRecord {
    fn created_ms(&self) -> u64 {
        self.created_ms
    }

    fn owner(&self) -> &str {
        &self.owner
    }

    fn is_live(&self) -> bool {
        !self.id.is_empty()
    }
}

/// A record as a listing tells it.
pub(crate) struct Listed {
    pub name: String,
    pub created_ms: u64,
    /// By the clock of the OSD that stored it.
    pub modified_ms: u64,
    pub owner: String,
    pub is_live: bool,
}

/// Records of one type. Their names are keys.
#[derive(Clone)]
pub(crate) struct Records<R> {
    pub tree: Tree,
    /// The first `put` creates the tree. Until then it reads as empty.
    is_lazy: bool,
    kind: std::marker::PhantomData<R>,
}

impl<R: Record> Records<R> {
    /// Takes a tree for one of records of this type; nothing is read or made.
    pub fn new(tree: Tree) -> Records<R> {
        Records { tree, is_lazy: false, kind: std::marker::PhantomData }
    }

    /// Records in a tree that may not exist yet.
    pub fn lazy(tree: Tree) -> Records<R> {
        Records { is_lazy: true, ..Records::new(tree) }
    }

    fn is_absent(&self, error: &Error) -> bool {
        self.is_lazy && error.is(Reason::NoRange)
    }

    /// A record, and which version of it this is.
    pub async fn get(&self, name: &str) -> Result<Option<(R, u64)>> {
        let key = Bytes::copy_from_slice(name.as_bytes());
        let got = match self.tree.ask(&key.clone(), Get { key, ..Get::default() }).await {
            Err(error) if error.is(Reason::NotFound) || self.is_absent(&error) => return Ok(None),
            result => result?,
        };
        let record = R::decode(got.bytes).map_err(|error| {
            Error::Gone(format!("record '{name}' in {} does not decode: {error}", self.tree.name()))
        })?;
        Ok(Some((record, got.version.order)))
    }

    /// Writes a record in place of the version that was seen, or of none. Answers which version it
    /// is now; `None` if somebody else has changed it.
    pub async fn put(&self, name: &str, record: &R, seen: Option<u64>) -> Result<Option<u64>> {
        let condition = match seen {
            Some(order) => Condition { if_order: Some(order), ..Condition::default() },
            None => {
                Condition { if_none_match: vec![Bytes::from_static(b"*")], ..Condition::default() }
            }
        };
        let bytes = Bytes::from(record.encode_to_vec());
        let object = Object {
            size: bytes.len() as u64,
            etag: record.created_ms().to_string().into(),
            owner: record.owner().into(),
            class: if record.is_live() { String::new() } else { "gone".into() },
            ..Object::default()
        };
        let key = Bytes::copy_from_slice(name.as_bytes());
        let put = Put { key, condition: Some(condition), object, bytes, ..Put::default() };
        let mut stored = self.tree.put(put.clone()).await;
        if stored.as_ref().is_err_and(|error| self.is_absent(error)) {
            self.tree.create(false).await?;
            stored = self.tree.put(put).await;
        }
        match stored {
            Err(error) if error.is(Reason::ConditionFailed) || error.is(Reason::NotFound) => {
                Ok(None)
            }
            result => Ok(Some(result?.order)),
        }
    }

    /// Changes a record, or creates it from the default, and returns it. `edit` may run repeatedly.
    pub async fn update(&self, name: &str, edit: impl Fn(&mut R)) -> Result<R> {
        for _ in 0..crate::buckets::ATTEMPTS_MAX {
            let (record, seen) = self.get(name).await?.unzip();
            let mut record = record.unwrap_or_default();
            edit(&mut record);
            if self.put(name, &record, seen).await?.is_some() {
                return Ok(record);
            }
        }
        Err(Error::busy(&format!("record '{name}'")))
    }

    /// Removes the version that was seen. `false`: somebody else has changed it.
    pub async fn remove(&self, name: &str, seen: u64) -> Result<bool> {
        let key = Bytes::copy_from_slice(name.as_bytes());
        let condition = Some(Condition { if_order: Some(seen), ..Condition::default() });
        let target = Target { key: key.clone(), version: None, condition };
        let delete = Delete { targets: vec![target], ..Delete::default() };
        let outcomes = self.tree.ask(&key, delete).await?.outcomes;
        Ok(outcomes.first() == Some(&(nacre_index::Deletion::Removed as i32)))
    }

    /// Records after a name, in order, and whether more follow.
    pub async fn list(&self, prefix: &str, after: &str, max: u32) -> Result<(Vec<Listed>, bool)> {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let list = List { prefix: bytes(prefix), after: bytes(after), max, ..List::default() };
        let page = match self.tree.list(list).await {
            Err(error) if self.is_absent(&error) => crate::Page::default(),
            result => result?,
        };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let listed = page.items.into_iter().map(|item| Listed {
            name: text(&item.name),
            created_ms: text(&item.etag).parse().unwrap_or(0),
            modified_ms: item.modified_ms,
            owner: item.owner,
            is_live: item.class.is_empty(),
        });
        Ok((listed.collect(), page.more))
    }

    /// All records in the order of their names, also those that are not live. They are read page by
    /// page, so not at one moment.
    pub async fn all(&self) -> Result<Vec<Listed>> {
        let mut all: Vec<Listed> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone()).unwrap_or_default();
            let (page, more) = self.list("", &after, 1000).await?;
            all.extend(page);
            if !more {
                return Ok(all);
            }
        }
    }
}
