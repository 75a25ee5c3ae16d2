//! Parts of help texts.

/// Builds a command's `after_help` from lines of shell. Keep each within 78 columns, or clap wraps
/// it.
#[macro_export]
macro_rules! examples {
    ($($line:literal),+ $(,)?) => {
        concat!("Examples:", $("\n  ", $line),+)
    };
}
