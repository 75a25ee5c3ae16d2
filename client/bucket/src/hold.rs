//! A long download keeps its blob from being removed, although the object was deleted meanwhile.
//!
//! The reader notes a deadline where the blob's references stand. A hold only delays a removal.

use crate::Result;
use crate::error::found;
use nacre_client::{Object, ObjectRequest};
use nacre_types::mutant;

const NAME: &str = "held";
/// Well below the time that garbage stays by itself. Shorter downloads write nothing.
const RENEW_MS: u64 = 5 * 60_000;
const HOLD_MS: u64 = 3 * RENEW_MS;

pub(crate) struct Hold {
    anchor: Object,
    renewed_ms: u64,
}

impl Hold {
    /// A hold for a download that begins now. Nothing is written until `renew` finds it due.
    pub fn new(anchor: Object) -> Hold {
        Hold { renewed_ms: anchor.pool().cluster().wall_ms(), anchor }
    }

    /// Notes a later deadline, if that is due.
    pub async fn renew(&mut self) {
        let now_ms = self.anchor.pool().cluster().wall_ms();
        if now_ms < self.renewed_ms + RENEW_MS {
            return;
        }
        self.renewed_ms = now_ms;
        // The download goes on without a hold, and fails by itself if the blob goes.
        let Ok(seen) = self.anchor.run(ObjectRequest::new().stat()).await else { return };
        let until = (now_ms + HOLD_MS).to_be_bytes().to_vec();
        let note = ObjectRequest::new().assert_version(seen.version()).set_xattr(NAME, until);
        let _ = self.anchor.run(note).await;
    }
}

/// Whether somebody is reading the blob of this anchor.
pub(crate) async fn is_held(anchor: &Object) -> Result<bool> {
    let all = found(anchor.xattrs().await)?.unwrap_or_default();
    let until = all.iter().find(|(name, _)| name == NAME).and_then(|(_, ms)| ms.first_chunk());
    let now_ms = anchor.pool().cluster().wall_ms();
    Ok(until.is_some_and(|ms| u64::from_be_bytes(*ms) > now_ms) && !mutant!(ReaderOverlooked))
}
