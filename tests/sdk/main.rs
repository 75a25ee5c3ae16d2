//! The Rust library against real clusters, on tokio's multi-threaded runtime.

mod dependencies;
mod examples;
mod files;
mod guards;
mod images;
mod losses;
mod objects;
mod setup;

use nacre_sdk::fs::{File, FileSystem, ReadDir};
use nacre_sdk::{Client, Error, Image, Listing, Object, Pool};

const fn is_shareable<T: Clone + Send + Sync + Unpin + 'static>() {}

const _: () = is_shareable::<(Client, Pool, Listing, Object, Image, Error)>();
const _: () = is_shareable::<(FileSystem, File, ReadDir)>();
