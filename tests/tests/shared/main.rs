//! Shared file systems through the real binary and the kernel: ACLs, quotas, subvolumes, snapshots
//! and scrub. The fixtures are in `nacre_tests::files`.

mod acls;
mod diagnosis;
mod kernel_cache;
mod mounts;
mod quotas;
mod schedules;
mod scrub;
mod snapshots;
mod stalled_callers;
mod subvolumes;
mod write_behind;
