//! A client for other S3 stores.
//!
//! This crate is internal: its items can change in any release.
