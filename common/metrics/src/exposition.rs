//! Prometheus's text format, version 0.0.4.
//!
//! The client libraries cannot write Ceph's names as [`untyped`](crate::Metric::exposed_type).

use crate::samples::Value;
use crate::{Samples, table};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The media type of [`Exposition::finish`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The samples of many processes, grouped by metric.
#[derive(Default)]
pub struct Exposition(BTreeMap<&'static str, String>);

impl Exposition {
    /// Adds samples with the labels that identify their process. A metric's own label of the same
    /// name takes precedence.
    pub fn add(&mut self, identity: &[(&str, &str)], samples: &Samples) {
        let mut labels = String::new();
        for (name, values, value) in &samples.0 {
            let Some(metric) = table::find(name) else { continue };
            let text = self.0.entry(metric.name).or_insert_with(|| {
                format!("# HELP {name} {}\n# TYPE {name} {}\n", metric.help, metric.exposed_type())
            });
            let identity = identity.iter().filter(|(label, _)| !metric.labels.contains(label));
            let own = metric.labels.iter().copied().zip(values.iter().map(String::as_str));
            labels.clear();
            for (label, value) in identity.copied().chain(own) {
                push_label(&mut labels, label, value);
            }
            write_sample(text, name, &labels, value).expect("writing to a string cannot fail");
        }
    }

    /// The text, sorted by metric.
    pub fn finish(self) -> String {
        self.0.into_values().collect()
    }
}

/// Appends `label="value",`. Control characters become visible text: the format can escape only the
/// line feed, which would then hide the series from the matcher `.*`.
fn push_label(text: &mut String, label: &str, value: &str) {
    text.extend([label, "=\""]);
    for character in value.chars() {
        match character {
            '"' | '\\' => text.extend(character.escape_default()),
            _ if character.is_control() => {
                text.push('\\');
                text.extend(character.escape_unicode());
            }
            _ => text.push(character),
        }
    }
    text.push_str("\",");
}

fn write_sample(text: &mut String, name: &str, labels: &str, value: &Value) -> std::fmt::Result {
    let trimmed = labels.trim_end_matches(',');
    let histogram = match value {
        // In full, a claimed 1e308 would take 309 digits.
        Value::Number(number) if *number != 0.0 && !(1e-9..1e21).contains(&number.abs()) => {
            return writeln!(text, "{name}{{{trimmed}}} {number:e}");
        }
        Value::Number(number) => return writeln!(text, "{name}{{{trimmed}}} {number}"),
        Value::Histogram(histogram) => histogram,
    };
    let mut count = 0_u64;
    for (index, &in_bucket) in histogram.counts.iter().enumerate() {
        count = count.saturating_add(in_bucket);
        if let Some(bound) = histogram.bounds_seconds.get(index) {
            writeln!(text, "{name}_bucket{{{labels}le=\"{bound}\"}} {count}")?;
        }
    }
    writeln!(text, "{name}_bucket{{{labels}le=\"+Inf\"}} {count}")?;
    writeln!(text, "{name}_sum{{{trimmed}}} {:?}", histogram.sum_seconds)?;
    writeln!(text, "{name}_count{{{trimmed}}} {count}")
}
