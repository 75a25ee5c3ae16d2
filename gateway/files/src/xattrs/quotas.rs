//! The virtual attributes of directories, `quota.*` and `dir.*`, under `nacre.` and `ceph.`.

use crate::attributes::errno;
use bytes::Bytes;
use nacre_client::fs::{FileSystem as Files, layout};
use nacre_fuse::Answer;
use nacre_fuse::protocol::{Errno, XattrMode};
use nacre_gateway::parse_size;

const NS_PER_S: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Virtual {
    MaxBytes,
    MaxFiles,
    Bytes,
    Files,
    Subdirs,
    Entries,
    Ctime,
}

impl Virtual {
    pub fn named(files: &Files, name: &[u8]) -> Option<Virtual> {
        let which = match name.strip_prefix(b"nacre.").or_else(|| name.strip_prefix(b"ceph."))? {
            b"quota.max_bytes" => Virtual::MaxBytes,
            b"quota.max_files" => Virtual::MaxFiles,
            b"dir.rbytes" => Virtual::Bytes,
            b"dir.rfiles" => Virtual::Files,
            b"dir.rsubdirs" => Virtual::Subdirs,
            b"dir.rentries" => Virtual::Entries,
            b"dir.rctime" => Virtual::Ctime,
            _ => return None,
        };
        files.has_acls_and_quotas().then_some(which)
    }

    /// The value in decimal. `ENODATA` for a limit that is not set.
    pub async fn get(self, files: &Files, ino: u64) -> Answer<Bytes> {
        if !layout::is_directory(&files.attributes(ino).await.map_err(errno)?) {
            return Err(Errno::NODATA);
        }
        let usage = files.usage(ino).await.map_err(errno)?;
        let limit = |max: u64| if max == 0 { Err(Errno::NODATA) } else { Ok(max.to_string()) };
        let text = match self {
            Virtual::MaxBytes => limit(usage.max_bytes)?,
            Virtual::MaxFiles => limit(usage.max_files)?,
            _ if usage.is_counting => return Err(Errno::AGAIN),
            Virtual::Bytes => usage.bytes.to_string(),
            Virtual::Files => usage.files.to_string(),
            Virtual::Subdirs => usage.subdirs.to_string(),
            Virtual::Entries => usage.files.saturating_add(usage.subdirs).to_string(),
            Virtual::Ctime => format!("{}.{:09}", usage.ctime / NS_PER_S, usage.ctime % NS_PER_S),
        };
        Ok(text.into())
    }

    /// Sets a limit. The kernel would let anybody do so who may write to the directory.
    pub async fn set(
        self,
        files: &Files,
        is_admin: &dyn Fn() -> bool,
        ino: u64,
        value: &[u8],
        mode: XattrMode,
    ) -> Answer<()> {
        let text = str::from_utf8(value).map_err(|_| Errno::INVAL)?.trim_end_matches(['\0', '\n']);
        let (max_bytes, max_files) = match self {
            Virtual::MaxBytes => (Some(parse_size(text).map_err(|_| Errno::INVAL)?), None),
            Virtual::MaxFiles => (None, Some(text.parse().map_err(|_| Errno::INVAL)?)),
            _ => return Err(Errno::PERM),
        };
        if !is_admin() {
            return Err(Errno::PERM);
        }
        match (mode, self.get(files, ino).await) {
            (XattrMode::Create, Ok(_)) => Err(Errno::EXIST),
            (XattrMode::Replace, Err(absent)) => Err(absent),
            _ => files.set_quota(ino, max_bytes, max_files).await.map_err(errno),
        }
    }
}
