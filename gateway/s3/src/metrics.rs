//! A gateway's request counters. No label has text from a client.

use crate::exchange::Facts;
use nacre_metrics::{Requests, Samples, table};
use std::time::Duration;

const NOT_IMPLEMENTED: u16 = 501;

#[derive(Default)]
pub struct Metrics {
    by_operation: Requests,
    by_method: Requests,
}

impl Metrics {
    pub fn record(&self, facts: &Facts, status: u16, received_bytes: u64, duration: Duration) {
        let is_server_fault = status >= 500
            && status != NOT_IMPLEMENTED
            && facts.error.as_deref() != Some("SlowDown");
        self.by_operation.record(facts.operation.unwrap_or("other"), duration, 0, is_server_fault);
        let (method, bytes) = match facts.method.as_str() {
            "GET" => ("GET", facts.sent_bytes),
            "PUT" => ("PUT", received_bytes),
            _ => ("other", 0),
        };
        self.by_method.record(method, duration, bytes, status >= 400);
    }

    pub fn collect(&self, samples: &mut Samples) {
        let duration = table::nacre_s3_request_duration_seconds;
        self.by_operation.collect(samples, duration, table::nacre_s3_request_errors_total);
        let [get, put, other] = ["GET", "PUT", "other"].map(|method| self.by_method.get(method));
        for (metric, value) in [
            (table::ceph_rgw_req, get.count() + put.count() + other.count()),
            (table::ceph_rgw_failed_req, get.errors + put.errors + other.errors),
            (table::ceph_rgw_get, get.count()),
            (table::ceph_rgw_get_initial_lat_count, get.count()),
            (table::nacre_s3_get_bytes_total, get.bytes),
            (table::ceph_rgw_put, put.count()),
            (table::ceph_rgw_put_initial_lat_count, put.count()),
            (table::nacre_s3_put_bytes_total, put.bytes),
        ] {
            samples.add_u64(metric, &[], value);
        }
        samples.add(table::ceph_rgw_get_initial_lat_sum, &[], get.duration.as_secs_f64());
        samples.add(table::ceph_rgw_put_initial_lat_sum, &[], put.duration.as_secs_f64());
    }
}
