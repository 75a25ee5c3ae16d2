//! Lists in pages, and single volumes.
//!
//! A page's token is a mark and the place where the next one begins. A place stays good when the
//! entry there is removed in the meantime; what lacks the mark was never ours, and is refused.

use super::{Controller, snapshots, volumes};
use crate::check;
use crate::proto::*;
use crate::refused::Refused;
use nacre_node::{Kind, Page, Refusal};
use std::sync::Arc;
use tonic::Code;

/// Clients take messages of 4 MiB; an entry has a few hundred bytes.
const ENTRIES_MAX: usize = 5000;
const MARK: char = '>';
/// The mark, and the longest name there is.
const TOKEN_BYTES_MAX: usize = 1024;

impl Controller {
    /// Answers `ListVolumes` with at most 5,000 entries. `Aborted` if the token leads nowhere.
    pub async fn list_volumes(
        self: Arc<Self>,
        request: ListVolumesRequest,
    ) -> Result<ListVolumesResponse, Refused> {
        let ask = |after: Option<String>, entries_max| {
            let volumes = self.volumes.clone();
            async move { volumes.list(after.as_deref(), entries_max).await }
        };
        let (found, next_token) = page(request.max_entries, &request.starting_token, ask).await?;
        Ok(ListVolumesResponse { entries: found.into_iter().map(entry).collect(), next_token })
    }

    /// Answers `ControllerGetVolume`: the volume, and the node that has it for writing if that is
    /// known.
    pub async fn get_volume(
        self: Arc<Self>,
        request: ControllerGetVolumeRequest,
    ) -> Result<VolumeEntry, Refused> {
        check::text("volume_id", &request.volume_id)?;
        Ok(entry(self.volumes.find(&request.volume_id).await?))
    }

    /// Answers `ListSnapshots`: a page of all, or of one volume's, or the one that is named. A
    /// volume or snapshot that is absent gives an empty list.
    pub async fn list_snapshots(
        self: Arc<Self>,
        request: ListSnapshotsRequest,
    ) -> Result<ListSnapshotsResponse, Refused> {
        let of = Some(request.source_volume_id).filter(|id| !id.is_empty());
        if !request.snapshot_id.is_empty() {
            let found = match self.volumes.find_snapshot(&request.snapshot_id).await {
                Err(Refusal { kind: Kind::NotFound, .. }) => None,
                found => Some(found?),
            };
            let found = found.filter(|found| of.as_ref().is_none_or(|of| *of == found.volume));
            let entries = found.into_iter().map(snapshots::described).collect();
            return Ok(ListSnapshotsResponse { entries, next_token: String::new() });
        }
        let ask = |after: Option<String>, entries_max| {
            let (volumes, of) = (self.volumes.clone(), of.clone());
            async move {
                match volumes.snapshots(of.as_deref(), after.as_deref(), entries_max).await {
                    // A volume that is not there has none.
                    Err(Refusal { kind: Kind::NotFound, .. }) if of.is_some() => {
                        Ok(Page { entries: Vec::new(), next: None })
                    }
                    found => found,
                }
            }
        };
        let (found, next_token) = page(request.max_entries, &request.starting_token, ask).await?;
        let entries = found.into_iter().map(snapshots::described).collect();
        Ok(ListSnapshotsResponse { entries, next_token })
    }
}

/// One page, and the token of the next: empty after the last.
async fn page<T, F: Future<Output = Result<Page<T>, Refusal>>>(
    max_entries: i32,
    token: &str,
    ask: impl Fn(Option<String>, usize) -> F,
) -> Result<(Vec<T>, String), Refused> {
    let entries_max = match usize::try_from(max_entries) {
        Err(_) => return Err(Refused::invalid("max_entries is negative")),
        Ok(0) => ENTRIES_MAX,
        Ok(wanted) => wanted.min(ENTRIES_MAX),
    };
    let lost =
        || Refused::new(Code::Aborted, "starting_token is not valid: list again without one");
    let mut after = match token {
        "" => None,
        token if token.len() > TOKEN_BYTES_MAX => return Err(lost()),
        token => Some(token.strip_prefix(MARK).ok_or_else(lost)?.to_string()),
    };
    let mut entries = Vec::new();
    while entries.len() < entries_max {
        let began = after.is_some();
        let page = match ask(after, entries_max - entries.len()).await {
            Err(Refusal { kind: Kind::NotFound | Kind::Invalid, .. }) if began => {
                return Err(lost());
            }
            page => page?,
        };
        let last = page.entries.is_empty() || page.next.is_none();
        entries.extend(page.entries);
        after = page.next;
        if last {
            break;
        }
    }
    Ok((entries, after.map(|after| format!("{MARK}{after}")).unwrap_or_default()))
}

fn entry(volume: nacre_node::Volume) -> VolumeEntry {
    let published_node_ids = volume.node.iter().cloned().collect();
    VolumeEntry {
        volume: Some(volumes::described(volume)),
        status: Some(VolumeStatus { published_node_ids }),
    }
}
