//! Says which requests a replica may answer.

use crate::op::{ObjectOpKind, OsdOp};

impl OsdOp {
    /// Whether it reads an object's data, and needs nothing that only the primary knows.
    pub fn is_data_read(&self) -> bool {
        use ObjectOpKind::{AssertVersion, GetXattr, Inherit, MapExtents, Read, Stat};
        let kinds = || self.ops.iter().map(|op| op.kind.as_ref());
        let is_plain = |kind: Option<&ObjectOpKind>| {
            matches!(
                kind,
                Some(
                    Read(_) | Inherit(_) | Stat(_) | MapExtents(_) | GetXattr(_) | AssertVersion(_)
                )
            )
        };
        self.list.is_none()
            && kinds().all(is_plain)
            && kinds().any(|it| matches!(it, Some(Read(_))))
    }
}
