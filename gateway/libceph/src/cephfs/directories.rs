//! Directory streams. A position is the MDS's hash of a name, so it is valid in any mount.

use super::errno::Outcome;
use super::files::Fh;
use super::mount::Call;
use super::permissions::{SEARCH, User};
use super::walk::Target;
use nacre_client::fs::Entry;
use nacre_client::fs::layout::NAME_BYTES_MAX;
use std::collections::VecDeque;

/// The positions of the first two entries.
const DOT: u64 = 1;
const DOT_DOT: u64 = 2;
/// Entries in one request. All of a `.snap` fit.
const PAGE_ENTRIES: u32 = 512;

pub struct Stream {
    dir: u64,
    /// The calls that read a stream name no user.
    opener: User,
    /// The descriptor that was given to `ceph_fdopendir`. It is closed with the stream.
    pub adopted: Option<i32>,
    /// Its user may see the inodes as well as the names.
    pub is_searchable: bool,
    pub position: u64,
    page: VecDeque<Entry>,
    is_last_page: bool,
    /// The entry that `ceph_readdir` has returned last.
    pub shown: Option<libc::dirent>,
}

pub fn dirent(entry: &Entry) -> libc::dirent {
    let mut d_name = [0; NAME_BYTES_MAX + 1];
    d_name[..NAME_BYTES_MAX].iter_mut().zip(&entry.name).for_each(|(to, &byte)| *to = byte as _);
    let (d_reclen, d_type) = (size_of::<libc::dirent>() as u16, (entry.inode.mode >> 12) as u8);
    libc::dirent { d_ino: entry.inode.ino, d_off: entry.position as i64, d_reclen, d_type, d_name }
}

impl Stream {
    pub fn seek(&mut self, position: u64) {
        if position != self.position || position == 0 {
            (self.position, self.page, self.is_last_page) = (position, VecDeque::new(), false);
        }
    }

    pub async fn next(&mut self, call: &Call) -> Outcome<Option<Entry>> {
        self.peek(call).await?;
        Ok(self.page.pop_front().inspect(|entry| self.position = entry.position))
    }

    pub async fn peek(&mut self, call: &Call) -> Outcome<Option<&Entry>> {
        if self.page.is_empty() && !self.is_last_page {
            let mut entries = self.fetch(call).await?;
            entries.retain(|entry| entry.position > self.position);
            entries.sort_by_key(|entry| entry.position);
            self.page = entries.into();
        }
        Ok(self.page.front())
    }

    async fn fetch(&mut self, call: &Call) -> Outcome<Vec<Entry>> {
        if self.position < DOT_DOT {
            let dir = call.files.attributes(self.dir).await?;
            let parent =
                Entry { name: "..".into(), position: DOT_DOT, inode: call.parent(&dir).await? };
            return Ok(vec![Entry { name: ".".into(), position: DOT, inode: dir }, parent]);
        }
        call.files.until_inodes_fit().await;
        let after = if self.position == DOT_DOT { 0 } else { self.position };
        let (mut entries, more) = call.files.list(self.dir, after, PAGE_ENTRIES).await?;
        let opener = Call { mount: call.mount.clone(), user: self.opener.clone() };
        entries.extend(opener.inherited_snapshots(self.dir, None).await?);
        self.is_last_page = !more;
        Ok(entries)
    }
}

impl Call {
    pub async fn open_stream(&self, target: Target) -> Outcome<Fh> {
        let mut file = self.open(target, libc::O_DIRECTORY, 0, 0).await?;
        *file.stream.get_mut() = Some(Box::new(Stream {
            dir: file.ino,
            opener: self.user.clone(),
            adopted: if let Target::Fd(fd) = target { Some(fd) } else { None },
            is_searchable: self.is_allowed(&self.files.attributes(file.ino).await?, SEARCH).await?,
            position: 0,
            page: VecDeque::new(),
            is_last_page: false,
            shown: None,
        }));
        Ok(Fh(self.add_descriptor(file).into()))
    }
}
