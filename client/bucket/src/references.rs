//! Several objects that share one blob: a copy costs nothing, whatever its size.
//!
//! Who has a reference stands with the blob itself: as an xattr of its first piece, or of the range
//! object of an upload. There a reference is added on condition that the blob is not being removed,
//! and the last one goes together with what the others would need. A blob that was never shared has
//! no such xattr, and its first reference, 0, is its writer's.

use crate::error::{found, in_time};
use crate::{Error, Result};
use bytes::Bytes;
use nacre_client::{Object, ObjectRequest};
use nacre_index::{Prune, Reason, StatRange};
use nacre_types::mutant;
use prost::Message as _;

const NAME: &str = "references";

#[derive(Clone, PartialEq, prost::Message)]
struct References {
    /// The writer's own is gone.
    #[prost(bool, tag = "1")]
    first_is_gone: bool,
    #[prost(fixed64, repeated, tag = "2")]
    others: Vec<u64>,
    /// Given up before they were added: whoever was about to do that is too late.
    #[prost(fixed64, repeated, tag = "3")]
    refused: Vec<u64>,
}

/// Where the references of a blob stand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anchor {
    FirstPiece,
    Upload,
}

type Seen = (References, nacre_types::EVersion);

/// The references as they are, and the version of the object that says so.
async fn look(object: &Object) -> Result<Option<Seen>> {
    let Some(response) = found(object.run(ObjectRequest::new().get_xattrs()).await)? else {
        return Ok(None);
    };
    let (pairs, _) = response.pairs(0)?;
    let value = pairs.into_iter().find(|(name, _)| name == NAME).map(|(_, value)| value);
    let references = References::decode(value.unwrap_or_default())
        .map_err(|error| Error::Gone(format!("references of {}: {error}", object.name())))?;
    Ok(Some((references, response.version())))
}

fn write(object: &Object, seen: &Seen) -> impl Future<Output = nacre_client::Result<()>> {
    let (object, value) = (object.clone(), Bytes::from(seen.0.encode_to_vec()));
    let request = ObjectRequest::new().assert_version(seen.1).set_xattr(NAME, value);
    async move { object.run(request).await.map(drop) }
}

/// Adds a reference. `false`: the blob is being removed.
pub(crate) async fn adopt(object: &Object, anchor: Anchor, reference: u64) -> Result<bool> {
    loop {
        let Some(mut seen) = look(object).await? else { return Ok(false) };
        if seen.0.refused.contains(&reference) {
            return Ok(false);
        }
        if anchor == Anchor::Upload {
            let Some(header) = in_time(object.index_at(seen.1, StatRange {}).await)? else {
                continue;
            };
            let header = header?;
            if header.closed && header.taken_list == 0 {
                return Ok(false);
            }
        }
        if !seen.0.others.contains(&reference) {
            seen.0.others.push(reference);
        }
        if in_time(write(object, &seen).await)?.is_some() {
            return Ok(true);
        }
    }
}

/// Gives up a reference. `true`: it was the last one, and nobody can add another any more.
pub(crate) async fn release(object: &Object, anchor: Anchor, reference: u64) -> Result<bool> {
    loop {
        // Somebody began to remove it, and did not come to the end.
        let Some(mut seen) = look(object).await? else { return Ok(true) };
        let references = &mut seen.0;
        let before = references.others.len();
        references.others.retain(|other| *other != reference);
        if reference == 0 {
            references.first_is_gone = true;
        } else if references.others.len() == before && !references.refused.contains(&reference) {
            references.refused.push(reference);
        }
        let is_last = references.first_is_gone && references.others.is_empty();
        let is_last = is_last || mutant!(SharedRemoved);
        let done = match (is_last, anchor) {
            (false, _) => in_time(write(object, &seen).await)?,
            (true, Anchor::FirstPiece) => {
                let request = ObjectRequest::new().assert_version(seen.1).remove();
                in_time(found(object.run(request).await))?.map(drop)
            }
            (true, Anchor::Upload) => {
                match in_time(object.index_at(seen.1, Prune::default()).await)? {
                    Some(Err(refused)) if refused.reason != Reason::NoRange as i32 => {
                        return Err(refused.into());
                    }
                    answer => answer.map(drop),
                }
            }
        };
        if done.is_some() {
            return Ok(is_last);
        }
    }
}
