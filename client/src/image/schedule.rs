//! Takes an image's snapshot schedule along when the image moves.
//!
//! The mover becomes the schedule's owner, because the former one may lack rights in the new pool.

use super::ImageInfo;
use crate::{ErrorCode, OpError, Pool, Result, if_found};
use nacre_admin::Word;
use nacre_admin::schedule::{Add, Ls, Rm, Schedule, Target};

/// How the names of a schedule's snapshots begin. It takes the first at once, and always keeps one.
const SCHEDULED: &str = "scheduled-";

/// `None` if this client may neither see nor change schedules.
async fn list(pool: &Pool) -> Result<Option<Vec<Schedule>>> {
    match pool.cluster().ask(&Ls {}).await {
        Err(error) if error.code == ErrorCode::NotPermitted => Ok(None),
        all => Ok(Some(all?.0)),
    }
}

/// False if the image seems to have a schedule that this client could not move.
pub(super) async fn can_follow(pool: &Pool, image: &ImageInfo) -> Result<bool> {
    let is_scheduled = image.snapshots.iter().any(|one| one.name.starts_with(SCHEDULED));
    Ok(!is_scheduled || list(pool).await?.is_some())
}

/// Moves the schedule, if there is one, between two image IDs. It can be repeated.
pub(super) async fn follow(from: (&Pool, &str), (pool, id): (&Pool, &str)) -> Result<()> {
    let [old, new] = [from, (pool, id)].map(|(pool, id)| Target::Image {
        pool: pool.id().0,
        namespace: pool.namespace().into(),
        id: id.into(),
    });
    let image = pool.stored_image(id).await?;
    if !can_follow(pool, &image).await? {
        let text = "finishing the move of an image with a schedule needs the cap 'mon=allow rw'";
        return Err(OpError::new(ErrorCode::NotPermitted, text));
    }
    let all = list(pool).await?.unwrap_or_default();
    let find = |target: &Target| all.iter().find(|one| one.rules.target.0 == *target);
    let Some(schedule) = find(&old) else { return Ok(()) };
    if find(&new).is_none() {
        let name = format!("image {}/{}", pool.path(), image.name);
        pool.cluster().ask(&Add { target: Word(new), name, ..schedule.rules.clone() }).await?;
    }
    if_found(pool.cluster().ask(&Rm { target: Word(old) }).await).map(drop)
}
