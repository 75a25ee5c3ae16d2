//! Moving keys from one range to another. [`crate::OfferKeys`] and its neighbours say in which
//! steps.

pub(crate) mod backlog;
pub(crate) mod source;
pub(crate) mod target;
