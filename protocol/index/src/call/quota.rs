//! Calls that enforce quotas. They need level 2.
//!
//! A gateway charges a put to the quotas of its bucket and account before it sends it. A recount
//! cancels all earlier charges by raising an epoch in each range that it counts.

use super::Put;
use bytes::Bytes;

/// What a quota limits.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Amount {
    /// Of all versions, or of all parts.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Versions and delete markers. Parts are not objects.
    #[prost(uint64, tag = "2")]
    pub objects: u64,
}

impl Amount {
    /// Whether it is at least `other` in both bytes and objects.
    pub fn covers(self, other: Amount) -> bool {
        self.bytes >= other.bytes && self.objects >= other.objects
    }

    /// The saturating sum.
    #[must_use]
    pub fn plus(self, other: Amount) -> Amount {
        let bytes = self.bytes.saturating_add(other.bytes);
        Amount { bytes, objects: self.objects.saturating_add(other.objects) }
    }

    /// The saturating difference.
    #[must_use]
    pub fn minus(self, other: Amount) -> Amount {
        let bytes = self.bytes.saturating_sub(other.bytes);
        Amount { bytes, objects: self.objects.saturating_sub(other.objects) }
    }
}

/// The number of recounts of the two quotas that apply to a range; 0 without a quota.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct QuotaEpochs {
    #[prost(uint64, tag = "1")]
    pub account: u64,
    #[prost(uint64, tag = "2")]
    pub bucket: u64,
}

/// A put that was charged to quotas. Refused with `StaleCharge` if the range has a later epoch, and
/// with `OverCharge` if it would add more than `charge`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChargedPut {
    #[prost(message, required, tag = "1")]
    pub put: Put,
    #[prost(message, required, tag = "2")]
    pub epochs: QuotaEpochs,
    #[prost(message, required, tag = "3")]
    pub charge: Amount,
}

/// Raises the epochs of the range that has the key `from`, and returns what it holds. No put of
/// an earlier epoch commits after that.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Recount {
    #[prost(bytes = "bytes", tag = "1")]
    pub from: Bytes,
    #[prost(message, required, tag = "2")]
    pub epochs: QuotaEpochs,
    /// Where the caller saw the range end. Refused with `Overtaken` if it ends elsewhere now.
    #[prost(bytes = "bytes", tag = "3")]
    pub high: Bytes,
}

/// The reply to `Recount`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Recounted {
    #[prost(message, required, tag = "1")]
    pub amount: Amount,
}
