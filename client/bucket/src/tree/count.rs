//! Adding up the counters of a tree's ranges while keys move between them.

use super::Tree;
use crate::buckets::ATTEMPTS_MAX;
use crate::{Error, Result};
use bytes::Bytes;
use nacre_index::{Amount, List, QuotaEpochs, Reason, Recount};

impl Tree {
    /// Counts every key at least once, because it follows keys and not range numbers. With
    /// `epochs`, it raises those of each range in the transaction that counts it.
    pub async fn count(&self, epochs: Option<QuotaEpochs>) -> Result<Amount> {
        let (mut sum, mut from, mut overtaken) = (Amount::default(), Bytes::new(), 0);
        loop {
            let list = List { from: from.clone(), ..List::default() };
            let (range, listed) = self.ask_range(&from, list).await?;
            let amount = match epochs {
                None => self.header(range).await.map(|header| header.amount()),
                Some(epochs) => {
                    let recount = Recount { from: from.clone(), epochs, high: listed.high.clone() };
                    self.ask(&from, recount).await.map(|recounted| recounted.amount)
                }
            };
            match amount {
                Err(error) if error.is(Reason::Overtaken) && overtaken < ATTEMPTS_MAX => {
                    overtaken += 1
                }
                Err(error) if error.is(Reason::Overtaken) => {
                    return Err(Error::busy(&format!("tree {}", self.name())));
                }
                amount if listed.high.is_empty() => return Ok(sum.plus(amount?)),
                amount => (sum, from) = (sum.plus(amount?), listed.high),
            }
        }
    }
}
