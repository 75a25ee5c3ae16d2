//! Listings over all ranges of a tree.

use super::Tree;
use crate::{Error, Result};
use nacre_index::{Item, List};

/// Part of a listing.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Page {
    pub items: Vec<Item>,
    /// Something follows the last item.
    pub more: bool,
}

impl Tree {
    /// Lists up to `list.max` items after those that `list` names.
    pub async fn list(&self, mut list: List) -> Result<Page> {
        let most = list.max as usize;
        let mut items: Vec<Item> = Vec::new();
        list.from = list.prefix.clone().max(list.after.clone());
        if most == 0 {
            return Ok(Page::default());
        }
        loop {
            // One more, once there are enough, tells whether the listing goes on.
            list.max = (most - items.len()).max(1) as u32;
            let page = self.ask(&list.from.clone(), list.clone()).await?;
            if items.len() == most && !page.items.is_empty() {
                return Ok(Page { items, more: true });
            }
            if page.more && page.items.is_empty() {
                return Err(Error::busy(&format!("tree {}", self.name())));
            }
            items.extend(page.items);
            if let Some(last) = items.last() {
                list.after = last.name.clone();
                list.after_order = if last.prefix { 0 } else { last.order };
                list.after_upload = last.upload.clone();
            }
            if page.more {
                if items.len() == most {
                    return Ok(Page { items, more: true });
                }
                // A common prefix may sort before the range it was found in.
                list.from = list.from.max(list.after.clone());
                continue;
            }
            let is_past = page.high > list.prefix && !page.high.starts_with(&list.prefix);
            if page.high.is_empty() || is_past {
                break;
            }
            list.from = page.high;
        }
        Ok(Page { items, more: false })
    }
}
