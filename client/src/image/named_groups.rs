//! Consistency groups: named sets of images that are snapshotted and rolled back together.
//!
//! A group is one record. An image is a member if the record and the image's metadata name each
//! other. A group snapshot is recorded first, and counts once the record says that it is complete.

use super::address::Address;
use super::protection::is_generated;
use super::relocate::following;
use super::{
    GROUP_IMAGES_MAX, Image, ImageInfo, OpenOptions, Ownership, Snapshot, check_name, directory,
    snapshot_together,
};
use crate::mirror_guard::{self, Mirror};
use crate::{ErrorCode, ObjectRequest, OpError, Pool, Result, if_found};
use prost::Message;

/// An omap from `name.NAME` to a [`Record`].
const GROUPS: &str = "image_groups";
/// Metadata with the address of an image's group.
const MEMBER_OF: &str = "group";
const SNAPSHOT_PREFIX: &str = ".group.";

#[derive(Clone, PartialEq, Eq, Message)]
struct Record {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, repeated, tag = "2")]
    members: Vec<Address>,
    #[prost(message, repeated, tag = "3")]
    snapshots: Vec<GroupSnapshot>,
}

/// A snapshot of all members of a group.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct GroupSnapshot {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The name of its snapshot in each member.
    #[prost(string, tag = "2")]
    pub image_snapshot: String,
    /// False if its creation or removal is running or was interrupted, or if a member has left.
    #[prost(bool, tag = "3")]
    pub is_complete: bool,
    /// How many images it was taken of.
    #[prost(uint32, tag = "4")]
    images: u32,
}

impl Snapshot {
    /// Whether it is a part of a [`GroupSnapshot`].
    pub fn is_of_group(&self) -> bool {
        is_generated(&self.name, SNAPSHOT_PREFIX)
    }
}

/// A consistency group, whether it exists or not. Its members may be in other pools.
#[derive(Clone, Debug)]
pub struct Group {
    pool: Pool,
    name: String,
}

fn decode(bytes: &[u8]) -> Result<Record> {
    let is_sound = |record: &Record| {
        !record.id.contains('/')
            && record.snapshots.iter().all(|one| is_generated(&one.image_snapshot, SNAPSHOT_PREFIX))
    };
    Record::decode(bytes)
        .ok()
        .filter(is_sound)
        .ok_or_else(|| OpError::new(ErrorCode::Io, "a group's record is damaged"))
}

impl Pool {
    /// A handle of a group. Nothing is sent.
    pub fn image_group(&self, name: &str) -> Group {
        Group { pool: self.clone(), name: name.into() }
    }

    /// The names of all groups, sorted.
    pub async fn image_groups(&self) -> Result<Vec<String>> {
        Ok(self.group_records().await?.into_iter().map(|(name, _)| name).collect())
    }

    async fn group_records(&self) -> Result<Vec<(String, Record)>> {
        let prefix = directory::key("");
        let pairs = if_found(self.object(GROUPS).omap(&prefix).await)?.unwrap_or_default();
        let name = |key: &[u8]| directory::text(&key[prefix.len()..]);
        pairs.iter().map(|(key, record)| Ok((name(key), decode(record)?))).collect()
    }

    /// The group that an image of this pool is in.
    pub async fn group_of(&self, image: &ImageInfo) -> Result<Option<Group>> {
        let group = image.metadata.get(MEMBER_OF).and_then(|text| Address::parse(text));
        let Some(group) = group else { return Ok(None) };
        let Some(pool) = if_found(group.pool(self.cluster()).await)? else { return Ok(None) };
        let (own, records) = (Address::new(self, &image.id), pool.group_records().await?);
        let found = records.iter().find(|(_, record)| record.members.contains(&own));
        Ok(found.map(|(name, _)| pool.image_group(name)))
    }
}

impl Image {
    /// `NotFound`, as in RBD, if the snapshot is a part of a complete group snapshot.
    pub(super) async fn check_not_of_group(&self, snapshot: &str) -> Result<()> {
        if !is_generated(snapshot, SNAPSHOT_PREFIX) {
            return Ok(());
        }
        let Some(group) = self.pool().group_of(&self.reload().await?).await? else { return Ok(()) };
        let all = group.snapshots().await?;
        let whole = all.iter().find(|one| one.is_complete && one.image_snapshot == snapshot);
        whole.map_or(Ok(()), |whole| {
            let problem = format!("needs {snapshot}: change its snapshot '{}' instead", whole.name);
            Err(group.error(ErrorCode::NotFound, &problem))
        })
    }
}

impl Group {
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    fn error(&self, code: ErrorCode, problem: &str) -> OpError {
        OpError::new(code, format!("group {}/{} {problem}", self.pool.path(), self.name))
    }

    fn existing(&self, found: Option<&[u8]>) -> Result<Record> {
        decode(found.ok_or_else(|| self.error(ErrorCode::NotFound, "does not exist"))?)
    }

    fn storing(&self, record: &Record) -> ObjectRequest {
        ObjectRequest::new().omap_set([(directory::key(&self.name), record.encode_to_vec())])
    }

    async fn read(&self) -> Result<Record> {
        let found = self.pool.object(GROUPS).omap_get([directory::key(&self.name)]).await;
        self.existing(if_found(found)?.unwrap_or_default().first().map(|(_, value)| &value[..]))
    }

    async fn change(&self, change: &dyn Fn(&mut Record) -> Result<()>) -> Result<()> {
        directory::change_in(&self.pool, GROUPS, &[directory::key(&self.name)], async |found| {
            let mut record = self.existing(found[0].as_deref())?;
            change(&mut record)?;
            Ok(Some(self.storing(&record)))
        })
        .await
    }

    /// Stores a new record under this name, or moves that of `old` there.
    pub(super) async fn enter(&self, old: Option<&Group>) -> Result<()> {
        check_name("group", &self.name)?;
        let keys: Vec<String> =
            [self].into_iter().chain(old).map(|it| directory::key(&it.name)).collect();
        directory::change_in(&self.pool, GROUPS, &keys, async |found| {
            let record = match old {
                Some(old) => old.existing(found[1].as_deref())?,
                None => Record { id: self.random_id(), ..Record::default() },
            };
            match found[0] {
                Some(_) => Err(self.error(ErrorCode::AlreadyExists, "already exists")),
                None => Ok(Some(self.storing(&record).omap_remove(&keys[1..]))),
            }
        })
        .await
    }

    fn random_id(&self) -> String {
        format!("{:016x}", self.pool.cluster().random())
    }

    pub async fn id(&self) -> Result<String> {
        Ok(self.read().await?.id)
    }

    pub async fn create(&self) -> Result<()> {
        super::check_level(&self.pool, "a group of images").await?;
        self.enter(None).await
    }

    async fn mirror(&self) -> Result<Option<Mirror>> {
        let mut members = self.read().await?.members;
        members.retain(|member| *member == Address::new(&self.pool, &member.id));
        let ids = Vec::from_iter(members.iter().map(|member| &*member.id));
        Box::pin(Mirror::of_group(&self.pool, &ids)).await
    }

    /// Fails if the group is mirrored, and the change would give it other members than its mirror.
    async fn check_mirror(&self, diverges: &dyn Fn(&Mirror) -> bool) -> Result<()> {
        if self.mirror().await?.as_ref().is_some_and(diverges) {
            let problem = "is mirrored: run `nacre mirror disable --group` on its primary first";
            return Err(self.error(ErrorCode::Busy, problem));
        }
        Ok(())
    }

    pub async fn rename(&self, to: &str) -> Result<()> {
        if self.mirror().await?.is_some_and(|mirror| mirror.is_sealed()) {
            return Err(mirror_guard::sealed(&format!("group '{}'", self.name)));
        }
        self.pool.image_group(to).enter(Some(self)).await
    }

    /// Removes the group and its snapshots. The images stay.
    pub async fn remove(&self, options: &OpenOptions) -> Result<()> {
        self.check_mirror(&|_| true).await?;
        for snapshot in self.snapshots().await? {
            self.remove_snapshot(&snapshot.name, options).await?;
        }
        // A tenant who may not read this pool could not use an image that still names the group.
        let record = self.read().await?;
        for member in &record.members {
            if let Some(pool) = if_found(member.pool(self.pool.cluster()).await)? {
                self.unlink(&record, &pool, &member.id).await?;
            }
        }
        self.pool.object(GROUPS).omap_remove([directory::key(&self.name)]).await
    }

    async fn unlink(&self, record: &Record, pool: &Pool, id: &str) -> Result<()> {
        let unlinked = super::Header::update(pool, id, |header| {
            if self.is_named_by(record, &header.info(id)) {
                header.fields.metadata.remove(MEMBER_OF);
            }
            Ok(())
        });
        if_found(unlinked.await).map(drop)
    }

    /// The members, except those that were removed or are in the trash.
    pub async fn images(&self) -> Result<Vec<(Pool, ImageInfo)>> {
        let (mut images, record) = (Vec::new(), self.read().await?);
        for member in &record.members {
            if let Some(pool) = if_found(member.pool(self.pool.cluster()).await)? {
                images.extend(if_found(pool.image_of_id(&member.id).await)?.map(|it| (pool, it)));
            }
        }
        images.retain(|(_, image)| self.is_named_by(&record, image));
        Ok(images)
    }

    /// Whoever may write the group's pool can enter any image, so the image must name the group too.
    fn is_named_by(&self, record: &Record, image: &ImageInfo) -> bool {
        image.metadata.get(MEMBER_OF) == Some(&Address::new(&self.pool, &record.id).to_string())
    }

    /// `AlreadyExists` if the image is in a group.
    pub async fn add_image(&self, pool: &Pool, name: &str) -> Result<()> {
        let (group, info) =
            (Address::new(&self.pool, &self.id().await?), pool.image_info(name).await?);
        if let Some(other) = pool.group_of(&info).await? {
            return Err(
                other.error(ErrorCode::AlreadyExists, &format!("has image '{name}' already"))
            );
        }
        self.check_mirror(&|mirror| !mirror.has(&info.id)).await?;
        if self.images().await?.len() >= GROUP_IMAGES_MAX {
            let problem = format!("has {GROUP_IMAGES_MAX} images, which is the limit");
            return Err(self.error(ErrorCode::TooLarge, &problem));
        }
        let linked = pool.change_image_metadata(name, |metadata| {
            metadata.insert(MEMBER_OF.into(), group.to_string());
            Ok(())
        });
        let member = Address::new(pool, &linked.await?.id);
        self.change(&|record| {
            record.members.retain(|other| *other != member);
            record.members.push(member.clone());
            Ok(())
        })
        .await
    }

    /// Takes the image with this ID out of the group, and removes its part of the group's snapshots.
    pub async fn remove_image(&self, pool: &Pool, id: &str, options: &OpenOptions) -> Result<()> {
        let (record, member) = (self.read().await?, Address::new(pool, id));
        if !record.members.contains(&member) {
            return Err(self.error(ErrorCode::NotFound, "does not have that image"));
        }
        // A refusal must come before the group's snapshots are marked.
        self.check_mirror(&|mirror| mirror.has(id)).await?;
        if_found(super::handover::check_may_write(pool, id).await)?;
        let parts = if_found(pool.stored_image(id).await)?.map_or(Vec::new(), |it| it.snapshots);
        self.change(&|record| {
            for snapshot in &mut record.snapshots {
                snapshot.is_complete &= parts.iter().all(|it| it.name != snapshot.image_snapshot);
            }
            Ok(())
        })
        .await?;
        for snapshot in &record.snapshots {
            if_found(self.remove_part(&member, snapshot, options).await)?;
        }
        self.unlink(&record, pool, id).await?;
        self.change(&|record| {
            record.members.retain(|other| *other != member);
            Ok(())
        })
        .await
    }

    async fn remove_part(
        &self,
        member: &Address,
        of: &GroupSnapshot,
        options: &OpenOptions,
    ) -> Result<()> {
        let pool = member.pool(self.pool.cluster()).await?;
        let (record, stored) = (self.read().await?, pool.stored_image(&member.id).await?);
        // Clones can keep the header of a removed image.
        if stored.removing || !self.is_named_by(&record, &stored) {
            return Ok(());
        }
        let options = OpenOptions { owner: None, ..options.clone() };
        let image = Box::pin(pool.open_image_by_id(&member.id, options)).await?;
        Box::pin(image.remove_snapshot(&of.image_snapshot)).await.and(image.close().await)
    }

    /// The snapshots, oldest first.
    pub async fn snapshots(&self) -> Result<Vec<GroupSnapshot>> {
        Ok(self.read().await?.snapshots)
    }

    fn find<'a>(&self, record: &'a mut Record, name: &str) -> Result<&'a mut GroupSnapshot> {
        let found = record.snapshots.iter_mut().find(|snapshot| snapshot.name == name);
        found.ok_or_else(|| self.error(ErrorCode::NotFound, &format!("has no snapshot '{name}'")))
    }

    fn must_lack(&self, record: &Record, name: &str) -> Result<()> {
        if record.snapshots.iter().any(|snapshot| snapshot.name == name) {
            return Err(
                self.error(ErrorCode::AlreadyExists, &format!("has a snapshot '{name}' already"))
            );
        }
        check_name("snapshot", name)
    }

    /// Runs `work` while all members are open.
    async fn with_members(
        &self,
        options: &OpenOptions,
        owner: Option<Ownership>,
        work: impl AsyncFnOnce(&[Image]) -> Result<()>,
    ) -> Result<()> {
        let mut images = Vec::new();
        let run = async {
            for (pool, info) in self.images().await? {
                let options = OpenOptions { owner, ..options.clone() };
                images.push(pool.open_image_by_id(&info.id, options).await?);
            }
            following(&images.iter().collect::<Vec<_>>(), work(&images)).await
        };
        let mut result = Box::pin(run).await;
        for image in images {
            result = result.and(image.close().await);
        }
        result
    }

    /// Takes a snapshot of all members at one moment. They may be in use.
    pub async fn create_snapshot(&self, name: &str, options: &OpenOptions) -> Result<()> {
        let image_snapshot = format!("{SNAPSHOT_PREFIX}{}", self.random_id());
        let new =
            GroupSnapshot { name: name.into(), image_snapshot, is_complete: false, images: 0 };
        let mut count = 0;
        self.change(&|record| {
            self.must_lack(record, name).map(|()| record.snapshots.push(new.clone()))
        })
        .await?;
        let taken = self.with_members(options, None, async |images| {
            count = images.len() as u32;
            let parts: Vec<_> =
                images.iter().map(|it| (it.clone(), new.image_snapshot.clone())).collect();
            if parts.is_empty() { Ok(()) } else { snapshot_together(&parts).await.map(drop) }
        });
        if let Err(error) = taken.await {
            let _ = self.remove_snapshot(name, options).await;
            return Err(error);
        }
        self.change(&|record| {
            self.find(record, name).map(|found| {
                if *found == new {
                    (found.is_complete, found.images) = (true, count);
                }
            })
        })
        .await
    }

    pub async fn rename_snapshot(&self, from: &str, to: &str) -> Result<()> {
        self.change(&|record| {
            self.must_lack(record, to)?;
            self.find(record, from).map(|found| found.name = to.into())
        })
        .await
    }

    pub async fn remove_snapshot(&self, name: &str, options: &OpenOptions) -> Result<()> {
        self.change(&|record| self.find(record, name).map(|found| found.is_complete = false))
            .await?;
        let mut record = self.read().await?;
        let snapshot = self.find(&mut record, name)?.clone();
        for member in &record.members {
            if_found(self.remove_part(member, &snapshot, options).await)?;
        }
        self.change(&|record| {
            record.snapshots.retain(|other| other.image_snapshot != snapshot.image_snapshot);
            Ok(())
        })
        .await
    }

    /// Rolls all members back. None changes if one is in use or lacks the snapshot. If this is
    /// interrupted, repeat it.
    pub async fn rollback(&self, name: &str, options: &OpenOptions) -> Result<()> {
        let snapshot = self.find(&mut self.read().await?, name)?.clone();
        if !snapshot.is_complete {
            let problem = format!("has no complete snapshot '{name}'");
            return Err(self.error(ErrorCode::InvalidArgument, &problem));
        }
        self.with_members(options, Some(Ownership::Alone), async |images| {
            if images.len() != snapshot.images as usize {
                let problem = format!(
                    "had {} images at snapshot '{name}', and now has {} outside the trash",
                    snapshot.images,
                    images.len()
                );
                return Err(self.error(ErrorCode::InvalidArgument, &problem));
            }
            for image in images {
                if image.info().snapshot(&snapshot.image_snapshot).is_err() {
                    let problem =
                        format!("has no complete snapshot '{name}' of '{}'", image.name());
                    return Err(self.error(ErrorCode::InvalidArgument, &problem));
                }
                image.pool().check_unlocked(&image.info()).await?;
                image.check_no_readers(options.wait).await?;
            }
            for image in images {
                image.rollback(&snapshot.image_snapshot).await?;
            }
            Ok(())
        })
        .await
    }
}
