//! Bytes per second on the command line.

use nacre_admin::qos::parse_bandwidth;
use nacre_types::parse_size;

/// Parses the limit of a transfer, and returns 0 for no limit.
///
/// It takes every spelling of a QoS limit, such as `50M`, `50M/s` and `none`. Scripts also give
/// these options any size, such as a bare number of bytes or 0.
pub fn bytes_per_second(text: &str) -> Result<u64, String> {
    let Ok(bytes) = parse_size(text) else { return parse_bandwidth(text) };

    if bytes == 0 && text.contains(|digit| ('1'..='9').contains(&digit)) {
        return Err("that is less than a byte: write a rate such as 50M, or `none`".into());
    }
    if let Some(size) = text.trim().strip_suffix('b').filter(|size| !size.ends_with('i')) {
        eprintln!(
            "warning: the rate {text} is in bytes per second, not in bits. Write {size}B to avoid \
             this warning"
        );
    }
    Ok(bytes)
}
