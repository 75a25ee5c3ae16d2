//! Counting what an account or a bucket stores, from the headers of its ranges.

use super::QuotaSubject;
use crate::{Bucket, Error, Result, Store};
use nacre_index::{Amount, List, Listing, QuotaEpochs, Reason};
use nacre_types::mutant;

impl Store {
    /// What an account or a bucket stores: all versions, and the parts of open uploads.
    pub async fn usage(&self, subject: &QuotaSubject) -> Result<Amount> {
        self.count(subject, None).await
    }

    /// With `epochs`, each range that is counted refuses earlier grants from then on.
    pub(super) async fn count(
        &self,
        subject: &QuotaSubject,
        epochs: Option<QuotaEpochs>,
    ) -> Result<Amount> {
        let account = match subject {
            QuotaSubject::Bucket(bucket) => return bucket.count(epochs).await,
            QuotaSubject::Account(name) => name,
        };
        let mut sum = Amount::default();
        for info in self.buckets(Some(account), "", "", usize::MAX).await?.0 {
            let amount = async {
                let bucket = self.bucket(&info.name).await?;
                // Another account may have taken the name. Our epoch would block its puts.
                match bucket.record.owner == *account {
                    true => bucket.count(epochs).await,
                    false => Ok(Amount::default()),
                }
            };
            match amount.await {
                Err(Error::NoBucket(_)) => {}
                amount => sum = sum.plus(amount?),
            }
        }
        Ok(sum)
    }
}

impl Bucket {
    /// Refuses another upload if the bucket has more open than a quota allows objects. They count for
    /// nothing until they have parts, so nothing else bounds them.
    pub async fn check_upload_count(&self) -> Result<()> {
        for subject in [
            QuotaSubject::Bucket(Box::new(self.clone())),
            QuotaSubject::Account(self.record.owner.clone()),
        ] {
            let Some(limit) = self.store.quota(&subject).await?.objects else { continue };
            // Counting costs one listing, so larger limits are not checked.
            let Ok(max @ ..1000) = u32::try_from(limit) else { continue };
            let list = List { listing: Listing::Uploads as i32, max: max + 1, ..List::default() };
            if self.list(list).await?.items.len() > max as usize {
                return Err(Error::QuotaExceeded(format!(
                    "{subject}, with its unfinished uploads,"
                )));
            }
        }
        Ok(())
    }

    /// Uploads come first: one that completes meanwhile is then counted twice, and never missed.
    async fn count(&self, epochs: Option<QuotaEpochs>) -> Result<Amount> {
        let mut sum = Amount::default();
        let mut list = List { listing: Listing::Uploads as i32, max: 1000, ..List::default() };
        loop {
            let page = self.list(list.clone()).await?;
            for item in page.items {
                match self.store.upload_tree(&item.upload).count(epochs).await {
                    Err(error) if error.is(Reason::NoRange) => {}
                    Ok(_) if mutant!(PartsUncounted) => {}
                    amount => sum = sum.plus(amount?),
                }
                (list.after, list.after_upload) = (item.name, item.upload);
            }
            if !page.more {
                return Ok(sum.plus(self.persist(async || self.tree.count(epochs).await).await?));
            }
        }
    }
}
