//! Snapshots of several volumes at one moment.
//!
//! Each member is a snapshot like any other that notes its group. A group exists while all members
//! of one attempt do. Whoever finds less removes that and begins again.

use super::catalogue::{Catalogue, Result, check_no_snapshot};
use super::making::{PASSING, passing};
use super::notes::{
    Found, GROUP, GROUP_ATTEMPT, GROUP_MEMBERS, KIND, SNAPSHOT, SOURCE, source_text,
};
use super::refusal;
use super::snapshots::SNAPSHOT_SUFFIX;
use crate::image_spec::{ImageSpec, snapshot_group};
use nacre_node::{Kind, Refusal, Snapshot, Source};
use std::collections::BTreeSet;

impl Catalogue {
    pub async fn create_group(&self, group: &str, volumes: &[String]) -> Result<Vec<Snapshot>> {
        let mut origins = Vec::new();
        for volume in volumes {
            check_no_snapshot(volume, "take a snapshot of")?;
            origins.push(self.locate(volume).await?);
        }
        let mut taken = self.find_group(group).await;
        if taken.as_ref().is_err_and(|refusal| refusal.kind == Kind::NotFound) {
            self.remove_group(group).await?;
            self.take_group(group, &origins).await?;
            taken = self.find_group(group).await;
        }
        let taken = taken?;
        let wanted: BTreeSet<String> = origins.iter().map(|origin| self.id(origin)).collect();
        if wanted != taken.iter().map(|one| one.volume.clone()).collect() {
            return Err(Refusal::new(Kind::Exists, format!("{group} exists, of other volumes")));
        }
        for volume in volumes {
            // Also those of attempts that were cut short.
            let origin = self.locate(volume).await?;
            let cuts =
                origin.image.snapshots.iter().filter_map(|one| one.name.strip_prefix(PASSING));
            for cut in cuts.filter(|cut| cut.starts_with(group)) {
                self.uncut(&origin, cut).await?;
            }
        }
        let describe = |snapshot: Snapshot| {
            let at = origins.iter().position(|origin| self.id(origin) == snapshot.volume);
            super::snapshots::as_asked(snapshot, at.map_or("", |at| volumes[at].as_str()))
        };
        Ok(taken.into_iter().map(describe).collect())
    }

    async fn take_group(&self, group: &str, origins: &[Found]) -> Result<()> {
        let attempt = format!("{:016x}", self.cluster.random());
        let cut = passing(&format!("{group} {attempt}"));
        let spec = |Found { pool, image }: &Found| ImageSpec {
            pool: pool.path(),
            image: image.name.clone(),
            snapshot: Some(cut.clone()),
        };
        let specs: Vec<ImageSpec> = origins.iter().map(spec).collect();
        snapshot_group(&self.cluster, &specs, "csi").await.map_err(refusal)?;
        for origin in origins {
            let notes = [
                (KIND, SNAPSHOT.to_owned()),
                (SOURCE, source_text(&Source::Volume(self.id(origin)))),
                (GROUP, group.to_owned()),
                (GROUP_ATTEMPT, attempt.clone()),
                (GROUP_MEMBERS, origins.len().to_string()),
            ];
            let notes = origin.snapshot_notes(notes);
            let name = format!("{group}-{}{SNAPSHOT_SUFFIX}", origin.image.id);
            let made = origin.pool.clone_image_with(&origin.image.name, &cut, &name, notes).await;
            made.map_err(refusal)?;
        }
        Ok(())
    }

    async fn members(&self, group: &str) -> Result<Vec<Found>> {
        let is_member = |found: &Found| found.note(GROUP) == Some(group);
        Ok(self.list(SNAPSHOT, None, usize::MAX, is_member).await?.entries)
    }

    pub async fn find_group(&self, group: &str) -> Result<Vec<Snapshot>> {
        let members = self.members(group).await?;
        let count = members.len().to_string();
        let fits = |one: &Found| {
            one.note(GROUP_MEMBERS) == Some(&count)
                && one.note(GROUP_ATTEMPT) == members[0].note(GROUP_ATTEMPT)
                && !one.image.removing
        };
        if members.is_empty() || !members.iter().all(fits) {
            return Err(Refusal::new(
                Kind::NotFound,
                format!("there is no group snapshot {group}"),
            ));
        }
        let mut snapshots = Vec::new();
        for member in members {
            snapshots.push(self.seal(member).await?);
        }
        Ok(snapshots)
    }

    pub async fn remove_group(&self, group: &str) -> Result<()> {
        for member in self.members(group).await? {
            self.remove_sealed(member).await?;
        }
        Ok(())
    }
}
