//! Counts the FUSE requests that this process serves. Related operations share a label.

use crate::Answer;
use crate::protocol::{Errno, Operation};
use bytes::Bytes;
use nacre_metrics::{Requests, Samples, table};
use std::time::Duration;

static REQUESTS: Requests = Requests::new();

/// What is kept of a request until its reply.
pub(crate) struct Pending {
    label: &'static str,
    written_bytes: Option<usize>,
}

impl Pending {
    pub(crate) fn of(operation: &Operation) -> Pending {
        use Operation::*;
        let label = match operation {
            Write(write) => {
                return Pending { label: "write", written_bytes: Some(write.data.len()) };
            }
            Read { .. } => "read",
            Lookup { .. } | GetAttributes { .. } => "stat",
            ReadDirectory { .. } => "readdir",
            Create { .. } | MakeNode { .. } | MakeDirectory { .. } | Symlink { .. } => "create",
            Unlink { .. } | RemoveDirectory { .. } => "remove",
            Sync { .. } | SyncDirectory { .. } => "fsync",
            SetLock { .. } => "lock",
            _ => "other",
        };
        Pending { label, written_bytes: None }
    }

    pub(crate) fn record(self, duration: Duration, answer: &Answer<Bytes>) {
        let bytes = answer.as_ref().map_or(0, |reply| self.written_bytes.unwrap_or(reply.len()));
        REQUESTS.record(self.label, duration, bytes as u64, *answer == Err(Errno::IO));
    }
}

/// Adds the latency, errors and bytes of the requests so far.
pub fn collect_metrics(samples: &mut Samples) {
    let duration = table::nacre_mount_request_duration_seconds;
    REQUESTS.collect(samples, duration, table::nacre_mount_request_errors_total);
    samples.add_u64(table::nacre_mount_read_bytes_total, &[], REQUESTS.get("read").bytes);
    samples.add_u64(table::nacre_mount_written_bytes_total, &[], REQUESTS.get("write").bytes);
}
