//! Snapshots of volumes. Each is an image, too: a clone, so that it costs nothing and depends on
//! nobody. Those that were taken by hand are found as well, as `POOL/IMAGE@SNAP`.

use super::catalogue::{Catalogue, Result, check_no_snapshot, invalid, parts};
use super::making::CONTENT;
use super::notes::{Found, GROUP, KIND, SNAPSHOT, SOURCE, source_text};
use super::refusal;
use crate::opening::beside_others;
use nacre_client::ErrorCode;
use nacre_node::{Kind, Page, Refusal, Snapshot, Source};

/// Ends the names of images that are snapshots: a volume may be called the same.
pub(super) const SNAPSHOT_SUFFIX: &str = ".snapshot";

/// A mirrored volume's handle is not its ID here, and Kubernetes knows only the handle.
pub(super) fn as_asked(snapshot: Snapshot, handle: &str) -> Snapshot {
    match handle.parse::<super::VolumeId>() {
        Ok(_) => Snapshot { volume: handle.into(), ..snapshot },
        Err(()) => snapshot,
    }
}

impl Catalogue {
    pub async fn create_snapshot(&self, volume: &str, name: &str) -> Result<Snapshot> {
        check_no_snapshot(volume, "take a snapshot of")?;
        let origin = self.locate(volume).await?;
        let image = format!("{name}{SNAPSHOT_SUFFIX}");
        let source = source_text(&Source::Volume(self.id(&origin)));
        let made = match origin.pool.image_info(&image).await {
            Ok(image) if !image.incomplete => image,
            Err(error) if error.code != ErrorCode::NotFound => return Err(refusal(error)),
            _ => {
                let cut = self.cut(&origin, &image).await?;
                let notes = [(KIND, SNAPSHOT.to_owned()), (SOURCE, source.clone())];
                let notes = origin.snapshot_notes(notes);
                let parent = &origin.image.name;
                origin.pool.clone_image_with(parent, &cut, &image, notes).await.map_err(refusal)?
            }
        };
        let pool = origin.pool.clone();
        let found = Found { pool, image: made };
        if found.note(SOURCE) != Some(&source) {
            let text = format!("there is a snapshot '{name}' already, of another volume");
            return Err(Refusal::new(Kind::Exists, text));
        }
        self.uncut(&self.locate(volume).await?, &image).await?;
        Ok(as_asked(self.seal(found).await?, volume))
    }

    /// The last step of making a snapshot's image: volumes can be made of it then.
    pub(super) async fn seal(&self, found: Found) -> Result<Snapshot> {
        if !found.image.snapshots.iter().any(|one| one.name == CONTENT) {
            let open = found.pool.open_image(&found.image.name, beside_others("node serve")).await;
            let open = open.map_err(refusal)?;
            let taken = open.create_snapshot(CONTENT).await;
            open.close().await.map_err(refusal)?;
            match taken {
                Err(error) if error.code != ErrorCode::AlreadyExists => return Err(refusal(error)),
                _ => {}
            }
        }
        Ok(self.snapshot(found))
    }

    fn snapshot(&self, found: Found) -> Snapshot {
        let volume = match found.source() {
            Some(Source::Volume(id) | Source::Snapshot(id)) => id,
            None => String::new(),
        };
        let name = found.image.name.strip_suffix(SNAPSHOT_SUFFIX).unwrap_or(&found.image.name);
        Snapshot {
            id: self.id(&found),
            name: name.into(),
            volume,
            bytes: found.usable_bytes(),
            created_ms: found.image.created_ms,
            group: found.note(GROUP).map(str::to_owned),
        }
    }

    /// Also one that was taken by hand: the volume's id, or `POOL/IMAGE`, and `@SNAP`.
    pub async fn find_snapshot(&self, id: &str) -> Result<Snapshot> {
        let found = self.locate(id).await?;
        let Some(name) = parts(id).1 else {
            if found.note(KIND) != Some(SNAPSHOT) {
                return Err(Refusal::new(
                    Kind::NotFound,
                    format!("{id} is a volume, not a snapshot"),
                ));
            }
            return Ok(self.snapshot(found));
        };
        let taken = found.image.snapshots.iter().find(|snapshot| snapshot.name == name);
        let absent = || Refusal::new(Kind::NotFound, format!("there is no snapshot {id}"));
        let taken = taken.ok_or_else(absent)?;
        Ok(Snapshot {
            id: id.into(),
            name: name.into(),
            volume: self.id(&found),
            bytes: taken.size.saturating_sub(found.header_bytes()),
            created_ms: taken.created_ms,
            group: None,
        })
    }

    pub async fn remove_snapshot(&self, id: &str) -> Result<()> {
        let found = match self.locate_any(id).await {
            Err(refusal) if refusal.kind == Kind::NotFound => return Ok(()),
            found => found?,
        };
        if parts(id).1.is_some() || found.note(KIND) != Some(SNAPSHOT) {
            return invalid(format!("{id} is not a snapshot taken by this driver"));
        }
        if let Some(group) = found.note(GROUP) {
            return invalid(format!("{id} is a part of {group}: remove that as a whole"));
        }
        self.remove_sealed(found).await
    }

    pub(super) async fn remove_sealed(&self, found: Found) -> Result<()> {
        if found.image.snapshots.iter().any(|one| one.name == CONTENT) {
            let open = found.pool.open_image(&found.image.name, beside_others("node serve")).await;
            let open = open.map_err(refusal)?;
            let removed = open.remove_snapshot(CONTENT).await;
            open.close().await.map_err(refusal)?;
            match removed {
                Err(error) if error.code != ErrorCode::NotFound => return Err(refusal(error)),
                _ => {}
            }
        }
        self.remove_now(&found).await
    }

    pub async fn snapshots(
        &self,
        volume: Option<&str>,
        after: Option<&str>,
        most: usize,
    ) -> Result<Page<Snapshot>> {
        let mut own = volume.map(String::from);
        if let Some(id) = volume
            && let Ok(found) = self.locate(id).await
        {
            own = Some(self.id(&found));
        }
        let source = own.map(|id| source_text(&Source::Volume(id)));
        let wanted =
            |found: &Found| source.as_deref().is_none_or(|one| found.note(SOURCE) == Some(one));
        let page = self.list(SNAPSHOT, after, most.max(1), wanted).await?;
        let describe = |found| as_asked(self.snapshot(found), volume.unwrap_or_default());
        let entries = page.entries.into_iter().map(describe).collect();
        Ok(Page { entries, next: page.next })
    }
}
