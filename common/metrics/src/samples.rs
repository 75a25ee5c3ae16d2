//! The values of one process at one time, as they travel between processes.

use crate::{Kind, Metric, Source, table};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The longest label value that a process may report.
pub const LABEL_BYTES_MAX: usize = 256;
const BUCKETS_MAX: usize = 32;

/// A distribution of durations.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Histogram {
    /// Inclusive upper bounds, ascending.
    pub bounds_seconds: Vec<f64>,
    /// Not cumulative: one for each bound, and one for all above the last.
    pub counts: Vec<u64>,
    pub sum_seconds: f64,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Value {
    Number(f64),
    Histogram(Box<Histogram>),
}

/// Metric names with label values, in the order of the metric's labels, and values.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Samples(pub(crate) Vec<(Cow<'static, str>, Vec<String>, Value)>);

impl Samples {
    /// Adds a sample of a counter or a gauge, unless it is not finite.
    pub fn add(&mut self, metric: &Metric, labels: &[&str], value: impl Into<f64>) {
        let value = value.into();
        if value.is_finite() {
            self.push(metric, labels, Value::Number(value));
        }
    }

    /// Like [`Samples::add`]. Above 2^53 the value is rounded, as Prometheus would round it.
    pub fn add_u64(&mut self, metric: &Metric, labels: &[&str], value: u64) {
        self.add(metric, labels, value as f64);
    }

    /// Adds a sample of a histogram.
    pub fn add_histogram(&mut self, metric: &Metric, labels: &[&str], value: Histogram) {
        self.push(metric, labels, Value::Histogram(Box::new(value)));
    }

    fn push(&mut self, metric: &Metric, labels: &[&str], value: Value) {
        debug_assert_eq!(metric.labels.len(), labels.len(), "{}", metric.name);
        let bounded = |text: &&str| text[..text.floor_char_boundary(LABEL_BYTES_MAX)].to_owned();
        self.0.push((metric.name.into(), labels.iter().map(bounded).collect(), value));
    }

    /// Checks what another process claims. Unknown metrics pass, because a newer release can have
    /// them; they are never exposed.
    pub fn validate(&self, sender: Source) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for (name, labels, value) in &self.0 {
            let Some(metric) = table::find(name) else { continue };
            let has_its_type = match value {
                Value::Number(_) => metric.kind != Kind::Histogram,
                Value::Histogram(histogram) => {
                    metric.kind == Kind::Histogram
                        && histogram.bounds_seconds.is_sorted_by(|a, b| a < b)
                        && histogram.counts.len() == histogram.bounds_seconds.len() + 1
                        && histogram.counts.len() <= BUCKETS_MAX
                }
            };
            let problem = if !sender.may_report(metric) {
                "belongs to another kind of process"
            } else if !has_its_type {
                "has a value of the wrong type"
            } else if labels.len() != metric.labels.len() {
                "has the wrong number of labels"
            } else if labels.iter().any(|label| label.len() > LABEL_BYTES_MAX) {
                "has a label that is too long"
            } else if !seen.insert((name, labels)) {
                "appears twice with the same labels"
            } else {
                continue;
            };
            return Err(format!("the metric {name} {problem}"));
        }
        Ok(())
    }
}
