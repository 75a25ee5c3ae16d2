//! Calls on a range as a whole.

/// Makes the first range of a tree, which answers for all keys. Done again, it changes nothing.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CreateRange {
    /// A multipart upload's: its keys are numbers of parts, and it is never split.
    #[prost(bool, tag = "1")]
    pub of_upload: bool,
}

/// Answers the header.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StatRange {}

/// Nothing is added to it any more, on condition that it has no objects, versions or uploads.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CloseRange {
    /// Another range of the tree was not empty: this one goes on.
    #[prost(bool, tag = "1")]
    pub reopen: bool,
    /// Which decision about the tree this carries out. One that comes after a later one is refused:
    /// else what was sent long ago could open a tree that is gone.
    #[prost(uint64, tag = "2")]
    pub decision: u64,
}
