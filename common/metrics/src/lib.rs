//! The registry of all metrics, and Prometheus's text format.
//!
//! [`table`] defines every metric. A process puts its values into [`Samples`], and a monitor joins
//! the samples of all processes into one [`Exposition`].
//!
//! **Architecture Invariant:** pure, and without global state. A value that is unknown has no
//! sample.

mod exposition;
mod metric;
mod requests;
mod samples;
pub mod table;
#[cfg(test)]
mod tests;

pub use exposition::{CONTENT_TYPE, Exposition};
pub use metric::{Kind, Metric, Source};
pub use requests::{Requests, Totals};
pub use samples::{Histogram, LABEL_BYTES_MAX, Samples};
