//! Shared file systems through the real binary and the kernel: ACLs, quotas, subvolumes, snapshots
//! and scrub. The fixtures are in `nacre_tests::files`.

mod acls;
mod backoff;
mod clients;
mod closed_files;
mod data;
mod diagnosis;
mod differential;
mod kernel_cache;
mod killed_calls;
mod mounts;
mod quotas;
mod rollbacks;
mod schedules;
mod scrub;
mod snapshot_control;
mod snapshots;
mod stalled_callers;
mod strict;
mod subvolumes;
mod two_mounts;
mod write_behind;
