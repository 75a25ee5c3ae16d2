//! A local bucket's listing, item by item, and a bounded list of findings about it.

use bytes::Bytes;
use nacre_bucket::{Bucket, Result};
use nacre_index::{Item, List, Listing};
use std::collections::VecDeque;

const EXAMPLES_MAX: usize = 100;

pub struct Items<'a> {
    bucket: &'a Bucket,
    list: List,
    page: VecDeque<Item>,
    more: bool,
}

impl<'a> Items<'a> {
    pub fn new(bucket: &'a Bucket, listing: Listing, prefix: &str, after: &str) -> Items<'a> {
        let [prefix, after] = [prefix, after].map(|text| Bytes::from(text.to_string()));
        let list = List { listing: listing as i32, prefix, after, max: 8, ..List::default() };
        Items { bucket, list, page: VecDeque::new(), more: true }
    }

    pub async fn next(&mut self) -> Result<Option<Item>> {
        self.next_if(|_| true).await
    }

    /// The next item, if its key is wanted.
    pub async fn next_if(&mut self, is_wanted: impl Fn(&[u8]) -> bool) -> Result<Option<Item>> {
        if self.page.is_empty() && self.more {
            let page = self.bucket.list(self.list.clone()).await?;
            if let Some(last) = page.items.last() {
                (self.list.after, self.list.after_order) = (last.name.clone(), last.order);
            }
            // The first page is small, because many callers want only one key.
            (self.page, self.more, self.list.max) = (page.items.into(), page.more, 1000);
        }
        Ok(self.page.pop_front_if(|item| is_wanted(&item.name)))
    }
}

/// The gateway stores only UTF-8 in keys and tags.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into()
}

#[derive(Default, serde::Serialize)]
pub struct Findings {
    pub count: u64,
    pub examples: Vec<String>,
}

impl Findings {
    pub fn add(&mut self, line: String) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(line);
        }
    }

    /// One line for each example, and one for the rest.
    pub fn lines(&self, label: &str) -> String {
        let rest = self.count - self.examples.len() as u64;
        let rest = (rest > 0).then(|| format!("{rest} more"));
        self.examples.iter().chain(&rest).map(|line| format!("{label}: {line}\n")).collect()
    }
}
