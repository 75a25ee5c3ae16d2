//! Keeps clients of release 869d5aa away from images.
//!
//! They look for an image's header under a name that later releases do not use, and remove the
//! image's name from the directory if it is not there. Any other error leaves the name alone. They
//! connect like clients of 0.1.0, so only this request tells them apart.

use nacre_types::{Feature, Level, ObjectId};
use nacre_wire::op::{ObjectOp, ObjectOpKind};

const ID_DIGITS: usize = 16;

/// The refusal of a request with which such a client reads or creates an image's header.
pub(super) fn refusal(known: Level, object: &ObjectId, ops: &[ObjectOp]) -> Option<String> {
    let id = object.name.strip_prefix("header.").filter(|_| !known.has(Feature::Levels))?;
    let is_of_an_image = match ops {
        [ObjectOp { kind: Some(first), .. }, ObjectOp { kind: Some(second), .. }] => {
            match (first, second) {
                (ObjectOpKind::OmapGet(_), ObjectOpKind::OmapList(list)) => list.prefix == "snap.",
                (ObjectOpKind::Create(_), ObjectOpKind::OmapSet(set)) => {
                    set.pairs.iter().all(|pair| pair.key == "header")
                }
                _ => false,
            }
        }
        _ => false,
    };
    let is_id = id.len() == ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_of_an_image && is_id).then(|| {
        let release = Feature::Levels.level().release();
        format!("this client cannot read the cluster's images: upgrade it to {release}")
    })
}
