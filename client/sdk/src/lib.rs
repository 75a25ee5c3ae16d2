//! The Rust client of Nacre: objects, block images, files and administration.
//!
//! ```no_run
//! #[tokio::main]
//! async fn main() -> nacre_sdk::Result<()> {
//!     let client = nacre_sdk::connect().await?;
//!     let object = client.pool("rbd").await?.object("greeting");
//!     object.write("hello").await?;
//!     assert_eq!(object.read().await?, "hello");
//!     client.close().await
//! }
//! ```
//!
//! | To work with | Start at |
//! |---|---|
//! | Objects | [`Client::pool`], [`Object`] |
//! | Block images | [`Pool::open_image`], [`Image`] |
//! | Files | [`Client::file_system`], [`fs::FileSystem`] |
//! | Subvolumes | [`Client::subvolumes`], [`Client::open_subvolume`] |
//! | The cluster | [`Client::command`], [`admin`] |
//!
//! All handles are `Clone + Send + Sync`, and all futures are `Send`.
//!
//! # Cancellation
//!
//! A call whose future is dropped may still take effect, but it leaves no lock or open handle
//! behind. A cancelled write cannot overwrite a later write on the same connection, unless it
//! [times out](ErrorKind::TimedOut).
//!
//! Dropping the last clone of an [`Image`] or a [`fs::File`] completes its writes and closes it.
//! Dropping the last handle of a connection blocks the thread until that is done, for at most the
//! [timeout](ConnectOptions::timeout). Call `close` to wait without blocking and to see errors.
//!
//! # Backpressure
//!
//! A connection runs at most 1,024 calls with 128 MiB of data at once, and 32 MiB more for
//! `AsyncRead` and `AsyncWrite`. Further calls wait for their turn.

#![warn(missing_docs)]

mod client;
mod error;
pub mod fs;
mod handle;
mod image;
mod object;
mod opening;
mod pool;
mod reactor;
mod reply;
mod stream;
mod window;

pub use bytes::Bytes;
pub use client::{Client, ConnectOptions, connect, connect_with};
pub use error::{Error, ErrorKind, Result};
pub use image::{Image, ImageGroup, ImageOptions, ImagePath};
pub use nacre_admin as admin;
pub use nacre_client::image::{ImageInfo, Snapshot};
pub use nacre_types::{EntityName, OsdId, PgId};
pub use object::{Object, ObjectStat, OmapPage};
pub use pool::{Listing, Pool};
