//! A range's part in quotas: it refuses puts whose charge was cancelled or is too small.

use crate::call::{Amount, NULL, Put, QuotaEpochs, Reason, Recount, Recounted};
use crate::header::Header;
use crate::table::{Result, Table};
use nacre_types::mutant;

impl Header {
    /// What the range counts towards quotas. While keys move, it includes both copies of a row.
    pub fn amount(&self) -> Amount {
        let objects = self.counters.objects.saturating_add(self.counters.versions);
        Amount {
            bytes: self.counters.content_bytes,
            objects: if self.of_upload { 0 } else { objects },
        }
    }

    pub(crate) fn raise_quota_epochs(&mut self, epochs: QuotaEpochs) {
        let own = self.quota_epochs.unwrap_or_default();
        let (account, bucket) = (own.account.max(epochs.account), own.bucket.max(epochs.bucket));
        self.quota_epochs = Some(QuotaEpochs { account, bucket });
    }
}

pub(crate) fn recount(table: &mut Table<'_>, recount: &Recount) -> Result<Recounted> {
    table.header.admit(&recount.from)?;
    if table.header.high != recount.high {
        return Err(Reason::Overtaken.into());
    }
    table.header.raise_quota_epochs(recount.epochs);
    Ok(Recounted { amount: table.header.amount() })
}

/// Refuses a put that its charge does not cover. `is_null`: it replaces the key's null version.
pub(crate) fn check(
    table: &Table<'_>,
    put: &Put,
    charged: Option<(QuotaEpochs, Amount)>,
    is_null: bool,
) -> Result<()> {
    let own = table.header.quota_epochs.unwrap_or_default();
    let epochs = charged.map(|(epochs, _)| epochs).unwrap_or_default();
    if (epochs.account < own.account || epochs.bucket < own.bucket) && !mutant!(StaleGrantSpent) {
        return Err(Reason::StaleCharge.into());
    }
    let Some((_, charge)) = charged else { return Ok(()) };
    let mut growth = put.amount(table.header.of_upload);
    if is_null && let Some(old) = table.version(&put.key, Some(NULL))?.filter(|old| !old.marker) {
        growth = growth.minus(Amount { bytes: old.object.size, objects: 1 });
    }
    if charge.covers(growth) || mutant!(GrowthUnchecked) {
        Ok(())
    } else {
        Err(Reason::OverCharge.into())
    }
}

impl Put {
    /// What the put adds if it replaces nothing. A completed upload's bytes were counted as parts.
    pub fn amount(&self, is_part: bool) -> Amount {
        let bytes = if self.completes.is_some() { 0 } else { self.object.size };
        Amount { bytes, objects: u64::from(!is_part) }
    }
}
