//! Counts the CSI calls on all sockets of this process.

use crate::refused::Refused;
use nacre_metrics::{Requests, Samples, table};
use std::time::Duration;
use tonic::Code;

static CALLS: Requests = Requests::new();

pub(crate) fn record<T>(path: &str, duration: Duration, answer: &Result<T, Refused>) {
    let method = match answer {
        // The client may have made its name up.
        Err(refused) if refused.code == Code::Unimplemented => "other",
        _ => path.rsplit('/').next().unwrap_or_default(),
    };
    CALLS.record(method, duration, 0, answer.is_err());
}

/// Adds the latency and the errors of each kind of call.
pub fn collect_metrics(samples: &mut Samples) {
    let duration = table::nacre_csi_request_duration_seconds;
    CALLS.collect(samples, duration, table::nacre_csi_request_errors_total);
}
