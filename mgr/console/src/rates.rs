//! Bytes per second on the command line.

use nacre_admin::qos::parse_bandwidth;
use nacre_types::parse_size;

/// Parses the limit of a transfer, and returns 0 for no limit.
///
/// It takes every spelling of a QoS limit, such as `50M`, `50M/s` and `none`. Scripts also give
/// these options any size, such as a bare number of bytes or 0.
pub fn bytes_per_second(text: &str) -> Result<u64, String> {
    parse_size(text).or_else(|_| parse_bandwidth(text))
}
