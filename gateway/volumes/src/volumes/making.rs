//! Making volumes: empty ones, and clones of others and of snapshots.

use super::catalogue::{Catalogue, Result, check_changeable, invalid, parts};
use super::notes::{
    BYTES, Found, KIND, SOURCE, VOLUME, note_changeable, note_parameters, source_text,
};
use super::refusal;
use crate::opening::beside_others;
use nacre_admin::status::Df;
use nacre_admin::text::human_bytes;
use nacre_client::ErrorCode;
use nacre_client::image::{CreateOptions, Metadata};
use nacre_node::{Content, Kind, NewVolume, Refusal, Source, Volume};

/// Sizes are multiples of it.
pub(super) const SIZE_STEP: u64 = 1 << 20;
/// Of a volume whose maker has no wish.
pub(super) const SIZE_DEFAULT: u64 = 1 << 30;
/// Begins the names of snapshots that are there only until something has been made of them. Nobody
/// calls one of his own so: they go with their volume.
pub(super) const PASSING: &str = ".volume in the making: ";
/// A request that comes again does so within this time.
pub(super) const PASSING_MS_MAX: u64 = 10 * 60 * 1000;
/// How often somebody else may make or remove what this is about to, before it counts as a failure.
const RACES_MAX: usize = 5;
/// The snapshot by which a snapshot's image is cloned.
pub(super) const CONTENT: &str = "content";

/// A volume of up to this size is thin-provisioned on any cluster.
const SIZE_ALWAYS_ALLOWED: u64 = 64 << 40;

impl Catalogue {
    /// Refuses a size that can only be a mistake. A volume cannot shrink, and formatting or growing
    /// its file system takes space in proportion.
    pub(super) async fn check_size(&self, bytes: u64) -> Result<()> {
        if bytes <= SIZE_ALWAYS_ALLOWED {
            return Ok(());
        }
        let space = self.cluster.ask(&Df::default()).await.map_err(refusal)?;
        let most = space.stats.total_bytes.max(SIZE_ALWAYS_ALLOWED);
        let [wanted, limit] = [bytes, most].map(human_bytes);
        let text = format!(
            "{wanted} is more than 64 TiB and than all disks together: request at most {limit}"
        );
        if bytes <= most { Ok(()) } else { Err(Refusal::new(Kind::OutOfRange, text)) }
    }

    pub async fn create(&self, wanted: NewVolume) -> Result<Volume> {
        check_changeable(&wanted.changeable)?;
        let pool = self.pool_of(&wanted.parameters).await?;
        let origin = match &wanted.source {
            Some(Source::Snapshot(id) | Source::Volume(id)) => Some(self.locate(id).await?),
            None => None,
        };
        if origin.as_ref().is_some_and(|origin| origin.pool.namespace() != pool.namespace()) {
            return invalid(format!("the source of '{}' is in another namespace", wanted.name));
        }
        let header_bytes = self.check_encryption(&wanted, origin.as_ref()).await?;
        if origin.as_ref().is_none_or(|origin| origin.usable_bytes() < wanted.bytes_min) {
            self.check_size(wanted.bytes_min).await?;
        }
        let least = match (wanted.bytes_min, &origin) {
            (0, None) => SIZE_DEFAULT,
            (bytes, None) => bytes,
            (bytes, Some(origin)) => bytes.max(origin.usable_bytes()),
        };
        let bytes = least.checked_next_multiple_of(SIZE_STEP).unwrap_or(least);
        if wanted.bytes_max.is_some_and(|most| most < bytes) {
            let text = format!("'{}' needs at least {bytes} bytes: more than allowed", wanted.name);
            return Err(Refusal::new(Kind::OutOfRange, text));
        }
        let mut metadata = Metadata::from([
            (KIND.to_owned(), VOLUME.to_owned()),
            (BYTES.to_owned(), bytes.to_string()),
        ]);
        metadata.extend(wanted.source.as_ref().map(|one| (SOURCE.to_owned(), source_text(one))));
        metadata.extend(origin.as_ref().and_then(Found::header_note));
        note_parameters(&mut metadata, &wanted.parameters);
        note_changeable(&mut metadata, &wanted.changeable);
        for _ in 0..RACES_MAX {
            match pool.image_info(&wanted.name).await {
                Ok(image) if image.removing => {
                    // Somebody's removal was cut short.
                    self.remove_now(&Found { pool: pool.clone(), image }).await?;
                    continue;
                }
                Ok(image) if !image.incomplete => {
                    let found = Found { pool: pool.clone(), image };
                    return self.made_before(found, &wanted, bytes).await;
                }
                Err(error) if error.code != ErrorCode::NotFound => return Err(refusal(error)),
                _ => {}
            }
            let made = match &origin {
                None => {
                    let options = CreateOptions::new(bytes.saturating_add(header_bytes));
                    pool.create_image_with(&wanted.name, options, metadata.clone()).await
                }
                Some(origin) => {
                    let snapshot = self.snapshot_of(origin, &wanted).await?;
                    let parent = (&origin.pool, &*origin.image.name, &*snapshot);
                    let metadata = metadata.clone();
                    Box::pin(pool.clone_image_from(parent, &wanted.name, None, metadata)).await
                }
            };
            match made {
                Ok(image) => {
                    let found = Found { pool: pool.clone(), image };
                    return self.made_before(found, &wanted, bytes).await;
                }
                // Somebody was faster: it may be the same request.
                Err(error) if error.code == ErrorCode::AlreadyExists => {}
                Err(error) => return Err(refusal(error)),
            }
        }
        let text = format!("'{}' is being created and removed concurrently", wanted.name);
        Err(Refusal::new(Kind::Unavailable, text))
    }

    /// The snapshot to clone a volume's source by.
    async fn snapshot_of(&self, origin: &Found, wanted: &NewVolume) -> Result<String> {
        match &wanted.source {
            Some(Source::Volume(id)) => match parts(id).1 {
                Some(snapshot) => Ok(snapshot.into()),
                None => self.cut(origin, &wanted.name).await,
            },
            // One that was taken by hand, or an image of its own.
            Some(Source::Snapshot(id)) => Ok(parts(id).1.unwrap_or(CONTENT).into()),
            None => Ok(CONTENT.into()),
        }
    }

    /// Takes a snapshot of an image for the sake of what is made of it.
    pub(super) async fn cut(&self, origin: &Found, name: &str) -> Result<String> {
        let snapshot = passing(name);
        let Found { pool, image } = origin;
        // The copy would be unusable, and an interrupted format could not be repeated.
        if origin.is_formatting() && self.content(&self.id(origin)).await? == Content::Formatting {
            let text =
                format!("'{}' is being formatted: try again once a pod has mounted it", image.name);
            return Err(Refusal::new(Kind::Unavailable, text));
        }
        let open = pool.open_image(&image.name, beside_others("node serve")).await;
        let open = open.map_err(refusal)?;
        let taken = async {
            // Of an attempt that was cut short. If that is long ago, so is what it holds.
            let found = open.snapshots().into_iter().find(|one| one.name == snapshot);
            match found.map(|one| self.cluster.wall_ms().saturating_sub(one.created_ms)) {
                Some(age_ms) if age_ms < PASSING_MS_MAX => return Ok(()),
                Some(_) => open.remove_snapshot(&snapshot).await?,
                None => {}
            }
            match open.create_snapshot(&snapshot).await {
                Err(error) if error.code == ErrorCode::AlreadyExists => Ok(()),
                result => result.map(drop),
            }
        };
        let taken = taken.await;
        open.close().await.map_err(refusal)?;
        taken.map_err(refusal)?;
        Ok(snapshot)
    }

    /// Forgets such a snapshot: the clone keeps what it needs of it.
    pub(super) async fn uncut(&self, origin: &Found, name: &str) -> Result<()> {
        let snapshot = passing(name);
        let Found { pool, image } = origin;
        if !image.snapshots.iter().any(|one| one.name == snapshot) {
            return Ok(());
        }
        let open = pool.open_image(&image.name, beside_others("node serve")).await;
        let open = open.map_err(refusal)?;
        let removed = open.remove_snapshot(&snapshot).await;
        open.close().await.map_err(refusal)?;
        match removed {
            Err(error) if error.code != ErrorCode::NotFound => Err(refusal(error)),
            _ => Ok(()),
        }
    }

    /// What a request finds that comes again, or has just made: the last steps are done here.
    async fn made_before(&self, found: Found, wanted: &NewVolume, bytes: u64) -> Result<Volume> {
        let name = &wanted.name;
        let differs = |what: String| {
            let text = format!("there is a volume '{name}' already, and {what}");
            Err(Refusal::new(Kind::Exists, text))
        };
        if found.note(KIND) != Some(VOLUME) {
            return differs("it is an image that was created manually: choose another name".into());
        }
        if found.source() != wanted.source {
            return differs(match found.source() {
                Some(source) => format!("it was made from {}", source_text(&source)),
                None => "it was created empty".into(),
            });
        }
        if found.parameters() != wanted.parameters {
            return differs(format!("its parameters are {:?}", found.parameters()));
        }
        // It may have grown since, or have been cut short before it could.
        let has =
            found.usable_bytes().max(found.note(BYTES).and_then(|b| b.parse().ok()).unwrap_or(0));
        if has < bytes || wanted.bytes_max.is_some_and(|most| most < has) {
            return differs(format!("it has {has} bytes"));
        }
        if let Some(Source::Volume(id)) = &wanted.source
            && let Ok(origin) = self.locate(id).await
        {
            self.uncut(&origin, name).await?;
        }
        let id = self.id(&found);
        if found.usable_bytes() < has {
            self.grow(&id, has).await
        } else {
            self.volume(found).await
        }
    }
}

/// What a snapshot is called that is there only until something has been made of it.
pub(super) fn passing(name: &str) -> String {
    format!("{PASSING}{name}").chars().take(200).collect()
}
