//! What S3 gateways and the CSI controller report.

use super::{Found, codes};
use crate::commands::Context;
use nacre_admin::s3::Report;

/// Passes begin 15 minutes apart, but one over a large pool takes long.
const GC_AGE_S_MAX: u64 = 6 * 3600;

pub(super) fn reported(context: &Context<'_>, found: &mut Found) {
    let reports = &context.memory.s3_reports;
    let items = |of: fn(&Report) -> Vec<String>| -> Vec<String> {
        let named = |report: &Report| -> Vec<String> {
            of(report).iter().map(|item| format!("pool '{}': {item}", report.pool)).collect()
        };
        reports.pools(context.now).flat_map(named).collect()
    };
    let stale = |report: &Report| {
        let text = format!("no pass has ended for {} minutes", report.gc_age_s / 60);
        (report.gc_age_s > GC_AGE_S_MAX).then_some(text).into_iter().collect()
    };
    let failed = |report: &Report| {
        let age = match report.gc_complete_age_s {
            Some(seconds) => format!("the last complete pass was {} minutes ago", seconds / 60),
            None => "no pass has been complete yet".into(),
        };
        report.gc_failures.iter().map(|failure| format!("{failure}; {age}")).collect()
    };
    for (code, summary, items) in [
        (
            &codes::S3_CERTIFICATE,
            "an S3 gateway's certificate needs attention",
            reports.certificates(context.now),
        ),
        (
            &codes::S3_EVENTS_DELAYED,
            "S3 events cannot be delivered",
            reports.events.current(context.now),
        ),
        (
            &codes::VOLUME_MOUNT_DEAD,
            "pods get I/O errors from their volumes",
            context.memory.dead_mounts.current(context.now),
        ),
        (&codes::S3_GC_FAILED, "S3 garbage collection fails in some buckets", items(failed)),
        (&codes::S3_GC_STALE, "S3 garbage collection is overdue", items(stale)),
        (
            &codes::S3_MANY_VERSIONS,
            "S3 keys have too many versions",
            items(|report| report.many_versions.clone()),
        ),
        (
            &codes::S3_QUOTA_NEAR_FULL,
            "S3 quotas are nearly used up",
            items(|report| report.near_quota.clone()),
        ),
    ] {
        if !items.is_empty() {
            found.add(code, summary.into(), items);
        }
    }
}
