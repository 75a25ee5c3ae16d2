//! The events of a change log. Unlike its entries, they outlast their versions.

use bytes::Bytes;

/// One change of a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Event {
    /// It is not stored, because the row's name has it.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// It grows with each change of the key.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// [`Event::PUT`] or one of the other bits.
    #[prost(uint32, tag = "3")]
    pub kind: u32,
    #[prost(uint64, tag = "4")]
    pub time_ms: u64,
    /// The order of the version, unless it is the null version.
    #[prost(uint64, optional, tag = "5")]
    pub version: Option<u64>,
    #[prost(uint64, tag = "6")]
    pub size: u64,
    #[prost(bytes = "bytes", tag = "7")]
    pub etag: Bytes,
    /// The account that deleted the version, or else its owner.
    #[prost(string, tag = "8")]
    pub account: String,
    /// What its readers have noted, such as the destinations that have it.
    #[prost(fixed64, repeated, tag = "9")]
    pub marks: Vec<u64>,
    /// The generation of the subscription that has recorded it.
    #[prost(uint64, tag = "10")]
    pub generation: u64,
    /// In a receipt, the marks with which the event is removed.
    #[prost(fixed64, repeated, tag = "11")]
    pub wanted: Vec<u64>,
}

impl Event {
    pub const PUT: u32 = 1;
    pub const POSTED: u32 = 1 << 1;
    pub const COPIED: u32 = 1 << 2;
    pub const COMPLETED: u32 = 1 << 3;
    pub const DELETED: u32 = 1 << 4;
    pub const MARKED: u32 = 1 << 5;
    pub const EXPIRED: u32 = 1 << 6;
    pub const MARKED_EXPIRED: u32 = 1 << 7;
    pub const TAGGED: u32 = 1 << 8;
    pub const UNTAGGED: u32 = 1 << 9;

    /// What [`super::SettleEvents`] needs of it.
    pub fn receipt(&self, mark: Option<u64>, wanted: Vec<u64>) -> Event {
        let (key, marks) = (self.key.clone(), Vec::from_iter(mark));
        Event { key, sequence: self.sequence, marks, wanted, ..Event::default() }
    }
}

/// The reply to [`super::ReadEvents`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct EventPage {
    /// By key, and the oldest first.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
    /// This range has more after the last event.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// Where the next range begins. It is empty in the last.
    #[prost(bytes = "bytes", tag = "3")]
    pub high: Bytes,
    /// The newest generation of the subscription that the range knows.
    #[prost(uint64, tag = "4")]
    pub subscription: u64,
}
