//! The text format, the checks on claimed samples, and the reference page.

use crate::samples::Value;
use crate::table::{self, ALL};
use crate::{Exposition, LABEL_BYTES_MAX, Metric, Requests, Samples, Source};
use std::time::Duration;

fn text(samples: &Samples) -> String {
    let mut exposition = Exposition::default();
    exposition.add(&[("instance", "i")], samples);
    exposition.finish()
}

fn collected(requests: &Requests) -> Samples {
    let (mut samples, duration) = (Samples::default(), table::nacre_s3_request_duration_seconds);
    requests.collect(&mut samples, duration, table::nacre_s3_request_errors_total);
    samples
}

#[test]
fn a_hostile_label_stays_inside_its_quotes() {
    let mut samples = Samples::default();
    samples.add(table::nacre_mds_sessions, &["\"} 1\nup{a=\"\\\0\r<é>,"], 2);
    let expected =
        r#"nacre_mds_sessions{instance="i",fs="\"} 1\\u{a}up{a=\"\\\\u{0}\\u{d}<é>,"} 2"#;
    assert_eq!(text(&samples).lines().skip(2).collect::<Vec<_>>(), [expected]);
}

#[test]
fn buckets_are_cumulative_and_include_their_bound() {
    let requests = Requests::new();
    for ms in [1, 2, 60_000] {
        requests.record("get", Duration::from_millis(ms), 0, false);
    }
    let text = text(&collected(&requests));
    for (bound, count) in [("0.0003", 0), ("0.001", 1), ("30", 2), ("+Inf", 3)] {
        assert!(text.contains(&format!("le=\"{bound}\"}} {count}\n")), "{bound}: {text}");
    }
}

#[test]
fn the_number_of_operations_is_bounded() {
    let requests = Requests::new();
    (0..1000).for_each(|n| requests.record(&n.to_string(), Duration::ZERO, 0, false));
    assert_eq!(collected(&requests).0.len(), 2 * 129);
    assert_eq!(requests.get("other").count(), 1000 - 128);
    assert_eq!(collected(&requests).validate(Source::S3), Ok(()));
}

#[test]
fn false_claims_are_refused() {
    let long = "x".repeat(LABEL_BYTES_MAX + 1);
    for (name, labels, times, problem) in [
        ("ceph_health_status", vec![], 1, "another kind of process"),
        ("nacre_daemon_up", vec![], 1, "another kind of process"),
        ("ceph_rgw_req", vec!["a".into()], 1, "number of labels"),
        ("ceph_rgw_req", vec![], 2, "twice"),
        ("nacre_s3_request_errors_total", vec![long], 1, "too long"),
        ("nacre_s3_request_duration_seconds", vec!["a".into()], 1, "wrong type"),
    ] {
        let samples = Samples(vec![(name.into(), labels, Value::Number(1.0)); times]);
        assert!(samples.validate(Source::S3).unwrap_err().contains(problem), "{name}");
    }
    assert_eq!(text(&Samples(vec![("up".into(), vec![], Value::Number(1.0))])), "");
}

#[test]
fn only_cephs_names_are_untyped() {
    for metric in ALL.iter().filter(|metric| metric.exposed_type() == "untyped") {
        assert!(metric.name.starts_with("ceph_"), "{}", metric.name);
    }
}

const INTRODUCTION: &str = "\
# Metrics

<!-- Generated from common/metrics/src/table.rs: NACRE_UPDATE_DOCS=1 cargo test -p nacre-metrics -->

[Monitoring](../operations/monitoring.md) shows how to collect these, and explains the labels that
identify a process. Names that start with `ceph_` have Ceph's labels and units. Those that break
Prometheus's rule for `_total` are exposed as `untyped`, which does not affect queries.
";

fn heading(source: Source) -> &'static str {
    match source {
        Source::Cluster => "Cluster\n\nFrom the leader. Its counters restart with each election.",
        Source::Exporter => "Liveness\n\nFor OSDs, metadata servers, gateways and mounts.",
        Source::Process => "Every process",
        Source::Mon => "Monitors",
        Source::Osd => "OSDs",
        Source::Mds => "Metadata servers",
        Source::S3 => "S3 gateways",
        Source::Nbd => "NBD gateways",
        Source::Image => "Images\n\nFrom NBD gateways and node daemons.",
        Source::Node => "Node daemons",
        Source::Csi => "CSI\n\nFrom the controller and from node daemons.",
        Source::Mount => "Mounts",
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test can rewrite the page")]
fn the_reference_page_is_current() {
    let mut page = INTRODUCTION.to_owned();
    for group in ALL.chunk_by(|a, b| a.source == b.source) {
        page += &format!("\n## {}\n\n", heading(group[0].source));
        page += "| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n";
        for Metric { name, kind, labels, help, .. } in group {
            let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
            page += &format!("| `{name}` | {kind:?} | {} | {help} |\n", labels.join(", "));
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
    if std::env::var("NACRE_UPDATE_DOCS").is_ok() {
        std::fs::write(path, &page).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == page;
    assert!(is_current, "run `NACRE_UPDATE_DOCS=1 cargo test -p nacre-metrics`");
}
