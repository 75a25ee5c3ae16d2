//! Writes from the kernel, whether cached, direct or through a mapping.

use super::Served;
use crate::attributes::errno;
use crate::failed_writes::Attempt;
use crate::open_files::OpenFile;
use nacre_client::fs::{Errno as FsErrno, WriteMode, WriteSource};
use nacre_fuse::protocol::open_flags::{O_APPEND, O_DIRECT, O_DSYNC, O_SYNC_METADATA};
use nacre_fuse::protocol::{Caller, DATA_BYTES_MAX, Write};
use nacre_fuse::{Answer, FileSystem as _, page_bytes};

impl Served {
    pub(super) async fn write_file(&self, caller: Caller, node: u64, write: Write) -> Answer<u32> {
        let end = write.offset.saturating_add(write.data.len() as u64);
        let file = self.open_files.get(write.handle);
        let is_direct = write.flags & O_DIRECT != 0 && !write.from_cache;
        // The kernel does not undo a synchronous write that bypasses its cache.
        let undone = file.iter().find(|file| is_direct && !file.bypasses_cache());
        let attempt =
            undone.map(|file| self.sizes.attempt(node, &file.failed_writes, write.offset..end));
        let written = async {
            let file = file.clone()?;
            file.writers.add(if write.from_cache { 0 } else { caller.pid });
            let mode = write_mode(&file, &write);
            if !write.from_cache && !mode.append {
                self.collect_for_direct_io(&file).await;
            }
            file.files.write_with(node, write.offset, &write.data, mode).await.map_err(errno)
        };
        let inode = written.await.inspect_err(|error| {
            if write.from_cache {
                self.files().mapped_write_failed(node, FsErrno(error.code()), write.data.len());
            }
        })?;
        if !write.from_cache {
            if attempt.is_none() {
                self.sizes.raised(node, end);
            }
            self.drop_rights(&inode, write.kill_suid_sgid).await?;
            // The kernel sends no FSYNC after an asynchronous write.
            if write.flags & O_DSYNC != 0 {
                self.sync(node, write.handle, write.flags & O_SYNC_METADATA == 0).await?;
            }
        }
        attempt.into_iter().for_each(Attempt::succeed);
        Ok(write.data.len() as u32)
    }
}

fn write_mode(file: &OpenFile, write: &Write) -> WriteMode {
    let length = write.data.len() as u64;
    // The kernel splits a write at its request size and, in the cache, after a partial page.
    let is_full = length + page_bytes() > DATA_BYTES_MAX.into();
    let ends_page = (write.offset + length).is_multiple_of(page_bytes());
    let (source, may_be_split) = match (write.from_cache, file.bypasses_cache()) {
        (true, _) => return WriteMode { source: WriteSource::Mapping, ..WriteMode::default() },
        (false, true) => (WriteSource::Direct, is_full),
        (false, false) => (WriteSource::Cached, is_full || ends_page),
    };
    let append = write.flags & O_APPEND != 0;
    WriteMode { source, append, may_continue: append && may_be_split }
}
