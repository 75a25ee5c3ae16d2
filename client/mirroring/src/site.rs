//! One end of mirroring: a pool, a namespace or a file system, and its records.

use crate::record::{Kind, Member, Record};
use futures_util::future::LocalBoxFuture;
use nacre_client::image::mirror::REGISTRY;
use nacre_client::{Cluster, ErrorCode, Object, OpError, OpenOptions, Pool, Result, if_found};
use nacre_types::Feature;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub const MIRRORS_MAX: usize = 5_000;

/// Starts another client of a site, which runs until the second value is dropped. Each mount needs
/// its own, because an eviction fences a whole client.
pub type Connect = Rc<dyn Fn() -> LocalBoxFuture<'static, Result<(Cluster, Box<dyn Any>)>>>;

#[derive(Clone)]
pub struct Site {
    pub(crate) pool: Pool,
    pub(crate) options: OpenOptions,
    pub(crate) fs: Option<String>,
    pub(crate) connect: Option<Connect>,
    pub(crate) is_pool_wide: Option<bool>,
}

/// The present state of a mirror's members.
#[derive(Default)]
pub(crate) struct Survey {
    /// How many are removed or in the trash.
    pub missing: usize,
    /// Absent if they no longer form a group.
    pub name: Option<String>,
    /// The listed points whose snapshots a member lacks.
    pub lost: Vec<u64>,
    pub digest: crc32fast::Hasher,
}

/// Things that can be mirrored, by name.
pub(crate) type Named = Vec<(Kind, String)>;
/// From a point, or from nothing, to a later one.
pub(crate) type Span = (Option<u64>, u64);

impl Survey {
    pub fn find_lost<T>(&mut self, record: &Record, snapshots: &BTreeMap<u64, T>) {
        let listed = record.points.iter().map(|point| point.id);
        self.lost.extend(listed.filter(|point| !snapshots.contains_key(point)));
    }

    pub fn add(&mut self, texts: &[&str]) {
        for text in texts {
            self.digest.update(text.as_bytes());
            self.digest.update(&[0]);
        }
    }
}

impl Site {
    /// The images and groups of a pool or namespace. `options` name this process, and say how long
    /// it waits for an image's users.
    pub fn images(pool: &Pool, options: OpenOptions) -> Site {
        Site {
            pool: pool.clone(),
            options: OpenOptions { owner: None, ..options },
            fs: None,
            connect: None,
            is_pool_wide: None,
        }
    }

    /// The subvolumes of a file system.
    pub fn subvolumes(data_pool: &Pool, fs: &str, options: OpenOptions) -> Site {
        Site { fs: Some(fs.into()), ..Site::images(data_pool, options) }
    }

    /// [`Site::sync`] of a subvolume needs this on both sites.
    #[must_use]
    pub fn connecting(self, connect: Connect) -> Site {
        Site { connect: Some(connect), ..self }
    }

    /// New points then set [`Record::is_pool_wide`].
    #[must_use]
    pub fn pool_wide(self, is_on: bool) -> Site {
        Site { is_pool_wide: Some(is_on), ..self }
    }

    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// The object with the records. It exists once this site has had a mirror.
    pub fn registry(&self) -> Object {
        self.pool.object(REGISTRY)
    }

    pub(crate) async fn check_level(&self) -> Result<()> {
        if self.pool.cluster().latest_osdmap().await?.has(Feature::Mirroring) {
            return Ok(());
        }
        let text = "mirroring needs a finished upgrade: run `nacre upgrade finish` first";
        Err(OpError::new(ErrorCode::NotSupported, text))
    }

    /// All records, sorted by ID.
    pub async fn list(&self) -> Result<Vec<Record>> {
        let (all, damage) = self.list_readable().await?;
        damage.map_or(Ok(all), Err)
    }

    /// The records that can be read, and why others cannot.
    pub async fn list_readable(&self) -> Result<(Vec<Record>, Option<OpError>)> {
        let mut all = Vec::new();
        let mut damage = None;
        let mut after = bytes::Bytes::new();
        let mut count = 0;

        // The registry may be the peer's, so its length is not trusted.
        while count <= 2 * MIRRORS_MAX {
            let page = if_found(self.registry().omap_page(&after, "", 0).await)?;
            let (pairs, has_more) = page.unwrap_or_default();
            for (key, value) in &pairs {
                match Record::parse(key, value) {
                    Ok(record) => all.push(record),
                    Err(error) => damage = Some(error),
                }
            }

            let Some((last, _)) = pairs.last().filter(|_| has_more) else {
                return Ok((all, damage));
            };
            after = last.clone();
            count += pairs.len();
        }
        Ok((all, Some(OpError::new(ErrorCode::TooLarge, "there are too many mirrors to list"))))
    }

    /// `NotFound` if this site has never had a mirror.
    pub(crate) async fn read(&self, id: &str) -> Result<Option<Record>> {
        let found = self.registry().omap_get([id]).await?.pop();
        found.map(|(_, value)| Record::parse(id.as_bytes(), &value)).transpose()
    }

    pub async fn get(&self, id: &str) -> Result<Record> {
        if_found(self.read(id).await)?.flatten().ok_or_else(not_mirrored)
    }

    /// `None` if it is not mirrored. A member of a mirrored group is refused.
    pub async fn find(&self, kind: Kind, name: &str) -> Result<Option<Record>> {
        let (all, damage) = self.list_readable().await?;
        let members = storage!(self, resolve(self, kind, name));
        let named = all.iter().find(|record| record.kind() == kind && record.name == name);
        match members {
            // A group that was dissolved is known only by its record.
            Err(error) if error.code == ErrorCode::NotFound && named.is_some() => {
                Ok(named.cloned())
            }
            members => match (covering(&all, kind, &members?)?, damage) {
                // The record that cannot be read may be the one.
                (None, Some(damage)) => Err(damage),
                (found, _) => Ok(found),
            },
        }
    }

    /// What could be mirrored and is not. A group stands for its members.
    pub async fn unmirrored(&self, records: &[Record]) -> Result<Vec<(Kind, String)>> {
        let mirrored: BTreeSet<_> = records.iter().flat_map(|record| &record.members).collect();
        storage!(self, unmirrored(self, &mirrored))
    }

    /// The bytes that differ between a point, or else nothing, and the newest one.
    pub async fn bytes_since(&self, record: &Record, point: Option<u64>) -> Result<u64> {
        let mut bytes = 0;
        for (member, newest) in record.members.iter().zip(record.newest_id().iter().cycle()) {
            bytes += storage!(self, bytes_between(self, member, (point, *newest)))?;
        }
        Ok(bytes)
    }
}

/// The name under which the peer of a pool reads this cluster.
pub fn peer_entity(pool: &str) -> String {
    format!("client.mirror-{pool}")
}

pub(crate) fn not_mirrored() -> OpError {
    OpError::new(ErrorCode::NotFound, "it is not mirrored: see `nacre mirror status`")
}

pub(crate) fn lost_point() -> OpError {
    let text = "the snapshot of a point was removed: mirroring continues with the next point";
    OpError::new(ErrorCode::Canceled, text)
}

/// The snapshots at both ends of a span.
pub(crate) fn ends<T>(snapshots: &BTreeMap<u64, T>, (from, to): Span) -> Result<(Option<&T>, &T)> {
    let find = |point: u64| snapshots.get(&point).ok_or_else(lost_point);
    Ok((from.map(find).transpose()?, find(to)?))
}

/// The mirror that has any of these members. Fails if it is of another kind.
pub(crate) fn covering(all: &[Record], kind: Kind, members: &[Member]) -> Result<Option<Record>> {
    let found = || all.iter().filter(|record| record.members.iter().any(|id| members.contains(id)));
    if let Some(record) = found().find(|record| record.kind() == kind) {
        return Ok(Some(record.clone()));
    }
    let problem = match kind {
        Kind::Group => "is mirrored by itself: disable that before you mirror its group",
        _ => "is the group in which this image is mirrored: name the group, with --group",
    };
    found().next().map_or(Ok(None), |other| Err(other.error(ErrorCode::InvalidArgument, problem)))
}
