//! Files, with the calls of `tokio::fs` and without a mount.
//!
//! ```no_run
//! # async fn example(client: nacre_sdk::Client) -> nacre_sdk::Result<()> {
//! let files = client.file_system("files").await?;
//! files.create_dir_all("/reports/2026").await?;
//! files.write("/reports/2026/may.txt", "all is well").await?;
//! assert_eq!(files.metadata("/reports/2026/may.txt").await?.len(), 11);
//! files.close().await
//! # }
//! ```
//!
//! Paths, and the targets of absolute symbolic links, start at the root of the file system. Mode
//! bits are stored but not checked: the credential alone decides what is allowed. New files belong
//! to the effective user and group of the process. Calls wait for the cluster without a timeout.

mod directory;
mod file;
mod file_system;
mod metadata;
mod mount;
mod path;
mod subvolumes;

pub use directory::{DirEntry, ReadDir};
pub use file::{File, OpenOptions};
pub use file_system::FileSystem;
pub use metadata::Metadata;
pub(crate) use mount::Mount;
pub use nacre_admin::subvolume::{Snapshot, Subvolume};
pub use nacre_client::fs::subvolume::NewSubvolume;
pub(crate) use path::ELOOP;
pub use subvolumes::Subvolumes;
