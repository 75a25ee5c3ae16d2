//! What callers say, looked at before anything acts on it: lengths, and whether it is there.
//!
//! The limits are the protocol's own: 128 bytes for a string, 4 KiB for a map, and for paths what
//! the operating system takes.

use crate::proto::{CapacityRange, Map};
use crate::refused::Refused;
use std::path::{Path, PathBuf};

const TEXT_BYTES_MAX: usize = 128;
/// `node_id` has a limit of its own.
const NODE_BYTES_MAX: usize = 256;
const MAP_BYTES_MAX: usize = 4096;
/// Linux' PATH_MAX.
const PATH_BYTES_MAX: usize = 4095;

/// A string that must be there.
pub(crate) fn text(field: &str, value: &str) -> Result<(), Refused> {
    bounded(field, value, TEXT_BYTES_MAX)
}

pub(crate) fn node(value: &str) -> Result<(), Refused> {
    bounded("node_id", value, NODE_BYTES_MAX)
}

fn bounded(field: &str, value: &str, bytes_max: usize) -> Result<(), Refused> {
    match value.len() {
        0 => Err(Refused::invalid(format!("{field} is missing"))),
        bytes if bytes > bytes_max => {
            Err(Refused::invalid(format!("{field} has {bytes} bytes, and may have {bytes_max}")))
        }
        _ => Ok(()),
    }
}

/// An absolute path that leads nowhere but down.
pub(crate) fn path(field: &str, value: &str) -> Result<PathBuf, Refused> {
    bounded(field, value, PATH_BYTES_MAX)?;
    let path = Path::new(value);
    if !path.is_absolute() || value.contains('\0') || value.split('/').any(|part| part == "..") {
        return Err(Refused::invalid(format!("{field} is not an absolute path: {value:?}")));
    }
    Ok(path.to_owned())
}

pub(crate) fn map(field: &str, value: &Map) -> Result<(), Refused> {
    let bytes: usize = value.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > MAP_BYTES_MAX {
        let text = format!("{field} has {bytes} bytes, and may have {MAP_BYTES_MAX}");
        return Err(Refused::invalid(text));
    }
    Ok(())
}

/// Sizes that would do, in bytes: from the first on, up to the second if there is one. Zero stands
/// for what does not matter.
pub(crate) fn sizes(range: Option<&CapacityRange>) -> Result<(u64, Option<u64>), Refused> {
    let Some(range) = range else { return Ok((0, None)) };
    let negative = |_| Refused::invalid("capacity_range contains a negative size");
    let required = u64::try_from(range.required_bytes).map_err(negative)?;
    let limit = u64::try_from(range.limit_bytes).map_err(negative)?;
    if limit != 0 && required > limit {
        let text = format!("no size is at least {required} and at most {limit} bytes");
        return Err(Refused::new(tonic::Code::OutOfRange, text));
    }
    Ok((required, (limit != 0).then_some(limit)))
}

/// A size as the protocol has it, which knows no more than 2^63 - 1.
pub(crate) fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(required_bytes: i64, limit_bytes: i64) -> Result<(u64, Option<u64>), Refused> {
        sizes(Some(&CapacityRange { required_bytes, limit_bytes }))
    }

    #[test]
    fn zero_is_no_limit_and_limits_hold() {
        assert_eq!(range(0, 0).unwrap(), (0, None));
        assert_eq!(range(5, 7).unwrap(), (5, Some(7)));
        assert_eq!(range(7, 5).unwrap_err().code, tonic::Code::OutOfRange);
        assert_eq!(range(-1, 0).unwrap_err().code, tonic::Code::InvalidArgument);
    }

    #[test]
    fn paths_lead_down_from_the_root() {
        assert!(path("target_path", "/var/lib/kubelet/x..y").is_ok());
        for bad in ["", "some/path", "/a/../b", "/a\0", &format!("/{}", "x".repeat(4095))] {
            assert_eq!(path("target_path", bad).unwrap_err().code, tonic::Code::InvalidArgument);
        }
    }
}
