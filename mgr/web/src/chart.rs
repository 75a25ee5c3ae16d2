//! Line charts as SVG. Axis labels are HTML, so that they keep their size on any screen.

use crate::format;
use crate::history::{Pair, Sample};
use maud::{Markup, html};
use std::fmt::Write as _;
use std::time::Duration;

/// Samples are averaged into this many columns, which is also the SVG's width.
const COLUMNS: usize = 90;
const HEIGHT: f64 = 100.0;

pub struct Chart {
    pub title: &'static str,
    pub series: [&'static str; 2],
    pub pick: fn(&Sample) -> Pair,
    pub format: fn(u64) -> String,
    /// The axis ends at a power of this number times 2, 4, 6 or 10.
    pub base: u64,
}

/// The mean of each column that has samples, from left to right.
fn columns(
    samples: &[(Duration, Sample)],
    range: Duration,
    pick: fn(&Sample) -> Pair,
) -> Vec<(usize, Pair)> {
    let x = |age: Duration| {
        COLUMNS.saturating_sub((age.div_duration_f64(range) * COLUMNS as f64) as usize)
    };
    let mean = |group: &[(Duration, Sample)], series: usize| {
        let values = || group.iter().filter_map(|(_, sample)| pick(sample)[series]);
        values().fold(0, u64::saturating_add).checked_div(values().count() as u64)
    };
    let groups = samples.chunk_by(|a, b| x(a.0) == x(b.0)).rev();
    groups.map(|group| (x(group[0].0), [mean(group, 0), mean(group, 1)])).collect()
}

fn axis_end(highest: u64, base: u64) -> u64 {
    let power = base.pow(highest.max(1).ilog(base));
    let steps = [2, 4, 6, 10].map(|factor| power.saturating_mul(factor));
    steps.into_iter().find(|step| *step > highest).unwrap_or(u64::MAX)
}

/// The paths of a series' line and of the area under it. Missing values leave a gap.
fn paths(columns: &[(usize, Pair)], series: usize, top: u64) -> (String, String) {
    let (mut line, mut area) = (String::new(), String::new());
    for run in columns.split(|(_, pair)| pair[series].is_none()).filter(|run| !run.is_empty()) {
        let mut points = String::new();
        for (x, pair) in run {
            let y = HEIGHT * (1.0 - pair[series].unwrap_or(0) as f64 / top as f64);
            let _ = write!(points, " {x} {y:.1}");
        }
        // `h0` draws a single point as a dot.
        let _ = write!(line, "M{points}h0");
        let _ = write!(area, "M{points}V{HEIGHT}H{}z", run[0].0);
    }
    (line, area)
}

impl Chart {
    pub fn render(&self, samples: &[(Duration, Sample)], now: &Sample, range: Duration) -> Markup {
        let columns = columns(samples, range, self.pick);
        let highest = columns.iter().flat_map(|(_, pair)| *pair).flatten().max();
        let top = axis_end(highest.unwrap_or(0), self.base);
        let shown = |value: Option<u64>| format::or_dash(value.map(self.format));
        let ago = |x: usize| format::ago(range.mul_f64(1.0 - x as f64 / COLUMNS as f64));
        html! {
            figure.card.chart {
                figcaption {
                    h3 { (self.title) }
                    @for (series, value) in (self.pick)(now).into_iter().enumerate() {
                        span.key.{ "s" (series) } { (self.series[series]) " " b { (shown(value)) } }
                    }
                }
                .y aria-hidden="true" {
                    @if highest.is_some() {
                        @for value in [top, top / 2, 0] { span { (shown(Some(value))) } }
                    }
                }
                svg viewBox={ "0 0 " (COLUMNS) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                    aria-label={ (self.title) " since " (ago(0)) ", highest value " (shown(highest)) } {
                    path.grid d={ "M0 0h" (COLUMNS) "M0 50h" (COLUMNS) "M0 100h" (COLUMNS) } {}
                    @for series in 0..2 {
                        @let (line, area) = paths(&columns, series, top);
                        g.{ "s" (series) } { path.area d=(area) {} path.line d=(line) {} }
                    }
                    @for (x, [first, second]) in &columns {
                        rect x=(*x as f64 - 0.5) width="1" height=(HEIGHT) {
                            title { (ago(*x)) ": " (shown(*first)) ", " (shown(*second)) }
                        }
                    }
                }
                @if highest.is_none() { p.blank { "No data in this period" } }
                .x aria-hidden="true" {
                    span { (ago(0)) } span { (ago(COLUMNS / 2)) } span { "now" }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_sample_is_a_gap_and_not_zero() {
        let sample = |age, value| {
            (Duration::from_secs(age), Sample { iops: [value, None], ..Sample::default() })
        };
        let samples =
            [sample(0, Some(4)), sample(0, Some(6)), sample(45, None), sample(90, Some(10))];
        let columns = columns(&samples, Duration::from_secs(90), |sample| sample.iops);
        assert_eq!(paths(&columns, 0, 10).0, "M 0 0.0h0M 90 50.0h0");
        assert_eq!(paths(&columns, 1, 10).0, "");
    }

    #[test]
    fn the_axis_covers_every_value() {
        assert_eq!([0, 2, 999, u64::MAX].map(|value| axis_end(value, 10)), [2, 4, 1000, u64::MAX]);
        assert_eq!(axis_end(3 << 20, 2), 4 << 20);
    }
}
