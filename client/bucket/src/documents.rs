//! Settings that do not fit a bucket's record. Each is an immutable object, and the record holds
//! `@ID` in its place. A row in the tree `documents` is written first, so that garbage collection
//! finds every one.

use crate::error::found;
use crate::id::fresh;
use crate::records::{Record, Records};
use crate::tree::Tree;
use crate::writer::KEEP;
use crate::{Bucket, BucketRecord, Error, Result, Store, hex};
use nacre_client::Object;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// The cache is emptied when it has more.
const CACHED_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct DocumentRecord {
    #[prost(string, tag = "1")]
    bucket: String,
}

impl Record for DocumentRecord {
    fn owner(&self) -> &str {
        &self.bucket
    }
}

pub(crate) struct Documents {
    pub records: Records<DocumentRecord>,
    cache: RefCell<HashMap<String, Rc<str>>>,
}

impl Documents {
    pub fn new(tree: Tree) -> Documents {
        Documents { records: Records::lazy(tree), cache: RefCell::default() }
    }

    fn object(&self, id: &str) -> Object {
        self.records.tree.pool().object(format!("document.{id}"))
    }
}

impl Store {
    /// A setting of a bucket, wherever it is stored.
    pub async fn document(&self, record: &BucketRecord, name: &str) -> Result<Option<Rc<str>>> {
        let Some(setting) = record.setting(name) else { return Ok(None) };
        let Some(id) = setting.strip_prefix('@') else { return Ok(Some(setting.into())) };
        let documents = &self.shared.documents;
        if let Some(document) = documents.cache.borrow().get(id) {
            return Ok(Some(document.clone()));
        }
        let bytes = found(documents.object(id).read(0, DOCUMENT_BYTES_MAX).await)?;
        let text = bytes.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
        let document: Rc<str> =
            text.ok_or_else(|| Error::Gone(format!("the bucket's setting '{name}'")))?.into();
        let mut cache = documents.cache.borrow_mut();
        if cache.values().map(|document| document.len()).sum::<usize>() > CACHED_BYTES_MAX {
            cache.clear();
        }
        cache.insert(id.into(), document.clone());
        Ok(Some(document))
    }

    /// Removes the documents that no bucket refers to and that nobody is about to.
    pub(crate) async fn collect_documents(&self, now_ms: u64) -> Result<()> {
        let documents = &self.shared.documents;
        for listed in documents.records.all().await? {
            if u128::from(now_ms.saturating_sub(listed.modified_ms)) < KEEP.as_millis() {
                continue;
            }
            let (bucket, reference) =
                (self.shared.names.get(&listed.owner).await?, format!("@{}", listed.name));
            let settings = bucket.map(|(record, _)| record.settings).unwrap_or_default();
            if settings.iter().all(|setting| setting.document != reference)
                && let Some((_, seen)) = documents.records.get(&listed.name).await?
            {
                found(documents.object(&listed.name).remove().await)?;
                documents.records.remove(&listed.name, seen).await?;
            }
        }
        Ok(())
    }
}

impl Bucket {
    /// Stores a document of at most 1 MiB, and returns the setting that refers to it.
    pub async fn store_document(&self, document: &str) -> Result<String> {
        if document.len() as u64 > DOCUMENT_BYTES_MAX {
            return Err(nacre_index::Refused::from(nacre_index::Reason::TooLarge).into());
        }
        let (documents, cluster) = (&self.store.shared.documents, self.store.pool().cluster());
        let id = hex(&fresh(cluster));
        let record = DocumentRecord { bucket: self.name.clone() };
        documents.records.put(&id, &record, None).await?;
        documents.object(&id).write_full(document.to_string()).await?;
        Ok(format!("@{id}"))
    }
}
