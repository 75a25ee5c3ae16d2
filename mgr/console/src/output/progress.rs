//! Progress of long commands: one line on stderr, and only if that is a terminal.
//!
//! The line is redrawn while the work stalls, and is erased when its handle is dropped. Print other
//! text inside [`ProgressBar::suspend`].

use indicatif::{HumanDuration, ProgressBar, ProgressState, ProgressStyle};
use nacre_admin::text::printable;
use std::fmt::Write;
use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

pub const REDRAW_PERIOD: Duration = Duration::from_millis(200);
/// Leaves room for the figures in 80 columns.
const LABEL_BYTES_MAX: usize = 20;
/// The length of a bar whose work has no unit.
const STEPS: u64 = 10_000;

static IS_HIDDEN: AtomicBool = AtomicBool::new(false);

/// Shows no progress from now on, even on a terminal.
pub fn hide() {
    IS_HIDDEN.store(true, Relaxed);
}

/// Work on a known number of bytes.
pub fn bytes(total: u64, label: &str) -> ProgressBar {
    show(Some(total), label, "[{wide_bar}] {percent}% of {total_bytes}, {bytes_per_sec}, {left}")
}

/// The same for a copy to `file`. It is hidden if the data itself goes to the terminal.
pub fn bytes_to(file: &Path, total: u64, label: &str) -> ProgressBar {
    let is_stdout = matches!(file.to_str(), Some("-" | "/dev/stdout"));
    if is_stdout && std::io::stdout().is_terminal() {
        return ProgressBar::hidden();
    }
    bytes(total, label)
}

/// Bytes from a pipe, whose end is not known.
pub fn stream(label: &str) -> ProgressBar {
    show(None, label, "{bytes}, {bytes_per_sec}, {elapsed} elapsed")
}

/// Work on a number of things; `unit` is their plural.
pub fn items(total: u64, label: &str, unit: &'static str) -> ProgressBar {
    show(Some(total), label, &format!("[{{wide_bar}}] {{pos}}/{{len}} {unit}, {{rate}}, {{left}}"))
}

/// Work of which only the completed fraction is known: see [`set_fraction`].
pub fn fraction(label: &str) -> ProgressBar {
    show(Some(STEPS), label, "[{wide_bar}] {percent}%, {percent_rate}, {left}")
}

/// Work that runs for a set time. The caller sets the fraction, and its rate as the message.
pub fn timed(label: &str) -> ProgressBar {
    show(Some(STEPS), label, "[{wide_bar}] {percent}%, {msg}, {left}").with_message("0/s")
}

/// A step whose duration cannot be estimated. The caller may set a reason as the message.
pub fn waiting(label: &str) -> ProgressBar {
    show(None, label, "({elapsed}) {wide_msg}")
}

/// The migration of an image. Call the result with the completed fraction.
pub fn migration(image: &str, size: u64) -> Box<dyn Fn(f64)> {
    let bar = bytes(size, &format!("migrate {image}"));
    Box::new(move |share| set_fraction(&bar, share))
}

/// Moves a bar to a fraction of its length, from 0 to 1.
pub fn set_fraction(bar: &ProgressBar, fraction: f64) {
    bar.set_position((bar.length().unwrap_or(0) as f64 * fraction) as u64);
}

fn show(length: Option<u64>, label: &str, template: &str) -> ProgressBar {
    if IS_HIDDEN.load(Relaxed) || !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let field = |text: fn(&ProgressState) -> String| {
        move |state: &ProgressState, out: &mut dyn Write| {
            let _ = out.write_str(&text(state));
        }
    };
    let style = ProgressStyle::with_template(&format!("{{prefix}} {template}"))
        .expect("the templates of this file are valid")
        .progress_chars("=> ")
        .with_key("left", field(time_left))
        .with_key("rate", field(|state| format!("{:.1}/s", state.per_sec())))
        .with_key(
            "percent_rate",
            field(|state| format!("{:.1}%/s", state.per_sec() * 100.0 / STEPS as f64)),
        );
    let bar = length.map_or_else(ProgressBar::no_length, ProgressBar::new);
    let bar = bar.with_style(style).with_prefix(printable(label, LABEL_BYTES_MAX));
    bar.tick();
    bar.enable_steady_tick(REDRAW_PERIOD);
    bar
}

/// During a stall the estimate grows without bound, and then says nothing.
fn time_left(state: &ProgressState) -> String {
    const ESTIMATE_MAX: Duration = Duration::from_secs(30 * 86_400);
    let left = state.len().unwrap_or(0).saturating_sub(state.pos());
    match Duration::try_from_secs_f64(left as f64 / state.per_sec()) {
        Ok(time) if time <= ESTIMATE_MAX => format!("{:#} left", HumanDuration(time)),
        _ => "? left".into(),
    }
}
