//! Sizes and numbers as people write them.

pub use nacre_types::parse_size;

/// Commands travel as JSON, which has neither NaN nor infinity.
pub fn parse_finite(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).ok_or("give a number, such as 0.9")
}
