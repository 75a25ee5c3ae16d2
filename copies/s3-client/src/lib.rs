//! A client for other S3 stores, with Signature Version 4 and path-style addresses.
//!
//! It connects only to the endpoint that it is given: it follows no redirect, and asks no metadata
//! service for credentials. This crate is internal: its items can change in any release.

mod client;
mod config;
mod error;
mod objects;
mod request;
mod xml;

pub use client::{Client, Download, Reply, back_off};
pub use config::{AccessArgs, Config, split_url};
pub use error::{Error, Result};
pub use objects::{Entry, Page, VersionMarker, parse_time_ms};
pub use request::{Request, escape};
pub use xml::{Element, element};

#[cfg(test)]
mod tests;
