//! `nacre losses`: names the images, files and S3 keys that cannot be read.
//!
//! ```text
//! monitors: PGs with unfound data --> their primaries: objects and ranges --+--> images
//!           PGs that are down ---------------------------------------------+--> files, keys
//! ```
//!
//! Each kind of user takes the objects that it knows, and the rest are listed by their own names.
//! A clone, or an image that was rolled back, also reads objects that are not its own. A trial read shows
//! whether it does. Nobody can list a PG that is down, so images and keys are checked against its
//! placement instead.

mod buckets;
mod files;
mod images;
mod trials;

use anyhow::ensure;
use futures_util::{StreamExt as _, stream};
use nacre_admin::osd_daemon::losses::{ListUnreadable, Unreadable};
use nacre_admin::pg::Ls;
use nacre_admin::text::printable;
use nacre_client::fs::subvolume;
use nacre_client::{Cluster, ErrorCode, OpError, Pool};
use nacre_console::{Context, output};
use nacre_maps::OsdMap;
use nacre_types::{ObjectId, PgId, RangeSet, TAG_END};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

/// A request that meets lost data would wait for ever.
const TIMEOUT: Duration = Duration::from_secs(5);
/// So many images or subvolumes are tried at once, each with so many reads. A read of an unfound object
/// takes the whole timeout.
const TRIALS_AT_ONCE: usize = 32;
/// The ranges that a line of text shows. JSON has all.
const RANGES_SHOWN: usize = 8;

/// What a loss is of.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Image,
    File,
    Key,
    /// It is metadata, a plain object, or deleted data that has yet to be removed.
    Object,
}

/// Something of a user's that cannot be read whole.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct Subject {
    pub kind: Kind,
    /// The image, the file system or subvolume, the bucket, or the pool with its namespace.
    pub name: String,
    /// The path, the key or the object in that.
    pub path: Option<String>,
    /// The loss is in snapshots or older versions. One of the present content is listed separately.
    pub is_earlier: bool,
    /// The inode of a file.
    pub ino: Option<u64>,
    /// The command that restores it from a backup.
    pub restore: Option<String>,
}

/// A subject, and what it lacks.
#[derive(Clone, Debug, Serialize)]
pub struct Loss {
    #[serde(flatten)]
    pub subject: Subject,
    /// The start and the end of each range in bytes. Without any, all of it is unreadable.
    pub ranges: Vec<(u64, u64)>,
    /// OSDs that are down may still have all of that.
    pub may_return: bool,
}

/// The result of a search.
#[derive(Debug, Default, Serialize)]
pub struct Losses {
    pub losses: Vec<Loss>,
    /// What could not be examined, and so may hide further losses.
    pub unknown: Vec<String>,
    /// The pools in which lost data of S3 belongs to no key.
    pub s3_garbage: BTreeSet<String>,
}

/// What a search covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Cluster,
    /// It does not search buckets for long, and names no clones.
    Pg(PgId),
    /// The files of the file system or subvolume with this ID.
    Tree(u32),
}

struct Search<'a> {
    cluster: &'a Cluster,
    map: Rc<OsdMap>,
    scope: Scope,
    /// The PGs that serve nothing.
    down: BTreeSet<PgId>,
    found: BTreeMap<Subject, (RangeSet, bool)>,
    unknown: Vec<String>,
    s3_garbage: BTreeSet<String>,
}

/// The unreadable objects of one namespace that no kind of user has taken yet.
struct Group {
    pool: Pool,
    objects: Vec<Unreadable>,
}

impl Group {
    /// `POOL` or `POOL/NAMESPACE`.
    fn path(&self) -> String {
        [self.pool.name(), self.pool.namespace()].join("/").trim_end_matches('/').into()
    }
}

/// A word that a shell passes on as it is.
fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "._-/:".contains(it));
    if is_plain { word.into() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Finds all losses in the scope.
pub async fn find(cluster: &Cluster, scope: Scope) -> anyhow::Result<Losses> {
    let map = cluster.latest_osdmap().await?;
    let (down, found, unknown, s3_garbage) = Default::default();
    let mut search = Search { cluster, map, scope, down, found, unknown, s3_garbage };

    let mut groups = search.ask_primaries().await?;
    search.drop_readable(&mut groups).await;

    for mut group in groups {
        search.name_files(&mut group).await;
        if !matches!(scope, Scope::Tree(_)) {
            search.name_images(&mut group).await;
            search.name_keys(&mut group).await;
            search.name_objects(group);
        }
    }

    let loss = |(subject, (ranges, may_return)): (Subject, (RangeSet, bool))| Loss {
        subject,
        ranges: ranges.iter().collect(),
        may_return,
    };
    let Search { found, unknown, s3_garbage, .. } = search;
    Ok(Losses { losses: found.into_iter().map(loss).collect(), unknown, s3_garbage })
}

impl Search<'_> {
    /// The PGs with unfound objects or stripes. Also notes those that serve nothing.
    async fn damaged_pgs(&mut self) -> anyhow::Result<BTreeSet<PgId>> {
        if let Scope::Pg(pg) = self.scope {
            return Ok([pg].into());
        }

        let only_pool = match self.scope {
            Scope::Tree(id) => Some(subvolume::tree(self.cluster, id).await?.data_pool),
            _ => None,
        };

        let (mut damaged, mut after) = (BTreeSet::new(), None);
        loop {
            let page = self.cluster.ask(&Ls { after, ..Ls::default() }).await?;
            for stat in page.pg_stats {
                let (id, has) = (stat.pgid.0, |word| stat.state.split('+').any(|it| it == word));
                let coded = self.map.coded_pg(id);
                if only_pool.is_some_and(|pool| pool != coded.unwrap_or(id).pool.0) {
                    continue;
                }
                if coded.is_none() && (!has("active") || has("stale")) {
                    self.down.insert(id);
                } else if stat.stat_sum.num_objects_unfound > 0 || has("surveying") {
                    damaged.insert(coded.unwrap_or(id));
                }
            }
            after = page.next_after;
            if after.is_none() {
                return Ok(&damaged - &self.down);
            }
        }
    }

    /// The unreadable objects of a PG, and what kept that list from being complete.
    async fn ask_primary(&self, pg: PgId) -> (PgId, Vec<Unreadable>, Option<String>) {
        let (mut objects, mut after) = (Vec::new(), Vec::new());
        loop {
            let page =
                match self.cluster.ask_pg(pg, &ListUnreadable { pgid: pg.into(), after }).await {
                    Ok(page) => page,
                    Err(error) => return (pg, objects, Some(format!("PG {pg}: {error}"))),
                };
            objects.extend(page.objects);

            let Some(next) = page.next else {
                let why = page.is_partial.then(|| format!("PG {pg} is still locating some shards"));
                return (pg, objects, why);
            };
            after = next;
        }
    }

    async fn ask_primaries(&mut self) -> anyhow::Result<Vec<Group>> {
        let damaged = self.damaged_pgs().await?;
        if self.scope == Scope::Cluster && !self.down.is_empty() {
            eprintln!(
                "{} PGs are not active. This can take minutes, because each request to one waits {} s",
                self.down.len(),
                TIMEOUT.as_secs()
            );
        }

        // A primary that has just died costs a whole timeout, so they are asked side by side.
        let asking = stream::iter(damaged).map(|pg| self.ask_primary(pg));
        let replies: Vec<_> = asking.buffered(TRIALS_AT_ONCE).collect().await;
        let mut objects = BTreeMap::<_, Vec<Unreadable>>::new();
        for (pg, listed, unknown) in replies {
            self.unknown.extend(unknown);
            for object in listed {
                objects.entry((pg.pool, object.namespace.clone())).or_default().push(object);
            }
        }

        let pools = BTreeSet::from_iter(self.down.iter().map(|pg| pg.pool));
        for id in pools {
            let pgs =
                Vec::from_iter(self.down.iter().filter(|pg| pg.pool == id).map(PgId::to_string));
            if let Some(pool) = self.map.pool(id).filter(|it| it.pg_num as usize == pgs.len()) {
                self.unknown.push(format!("the pool {}, which has no active PG", pool.name));
                continue;
            }
            self.unknown.push(format!(
                "the files and plain objects in the PGs that are not active: {}",
                printable(&pgs.join(", "), 200)
            ));

            let pool = self.open(id, "").await?;
            let namespaces = pool.image_namespaces().await.unwrap_or_default();
            for namespace in namespaces.into_iter().chain([String::new()]) {
                objects.entry((id, namespace)).or_default();
            }
        }

        let mut groups = Vec::new();
        for ((id, namespace), objects) in objects {
            groups.push(Group { pool: self.open(id, &namespace).await?, objects });
        }
        Ok(groups)
    }

    async fn open(&self, id: nacre_types::PoolId, namespace: &str) -> anyhow::Result<Pool> {
        let name = self.map.pool(id).map_or("", |pool| &pool.name);
        Ok(self.cluster.pool(name).await?.with_namespace(namespace).with_timeout(Some(TIMEOUT)))
    }

    fn has_down_pgs(&self, pool: &Pool) -> bool {
        self.down.iter().any(|pg| pg.pool == pool.id())
    }

    fn is_in_down_pg(&self, pool: &Pool, name: &str) -> bool {
        let object = ObjectId::new(pool.id(), pool.namespace(), name).ok();
        object.and_then(|it| self.map.object_pg(&it)).is_some_and(|pg| self.down.contains(&pg))
    }

    fn note(
        &mut self,
        subject: Subject,
        ranges: impl IntoIterator<Item = (u64, u64)>,
        may_return: bool,
    ) {
        let (all, all_may_return) = self.found.entry(subject).or_insert((RangeSet::new(), true));
        ranges
            .into_iter()
            .filter(|(start, end)| start < end)
            .for_each(|(start, end)| all.insert(start, end));
        *all_may_return &= may_return;
    }

    fn name_objects(&mut self, group: Group) {
        let name = group.path();
        for object in group.objects {
            // Names in a namespace or with a tag are those of other users' metadata.
            let is_plain = object.namespace.is_empty()
                && !object.name.contains(TAG_END)
                && !self.s3_garbage.contains(&name);
            let restore = is_plain.then(|| {
                let [source, path] =
                    [&format!("objects:{name}"), &object.name].map(|it| quoted(it));
                format!("nacre restore REPO {source} --path {path} --output FILE")
            });

            let (kind, path, is_earlier) = (Kind::Object, Some(object.name), object.is_clone);
            let subject =
                Subject { kind, name: name.clone(), path, is_earlier, ino: None, restore };
            self.note(subject, object.ranges.unwrap_or_default(), object.may_return);
        }
    }
}

/// The ranges of an object that is the `number`th of this size in an image or a file.
fn placed(object: &Unreadable, number: u64, bytes: u64) -> Vec<(u64, u64)> {
    let first = number.saturating_mul(bytes);
    let ranges = object.ranges.clone().unwrap_or(vec![(0, bytes)]);
    ranges
        .into_iter()
        .map(|(start, end)| (first.saturating_add(start), first.saturating_add(end)))
        .collect()
}

/// The objects for which a read of one byte fails. `read` gets the offset of the first lost one.
async fn failing<'a>(
    objects: impl IntoIterator<Item = &'a Unreadable>,
    read: impl AsyncFn(&Unreadable, u64) -> Result<(), OpError>,
) -> Result<Vec<&'a Unreadable>, OpError> {
    let trials = stream::iter(objects).map(async |object: &'a Unreadable| {
        let first = object.ranges.iter().flatten().next().map_or(0, |range| range.0);

        // Only a read that can succeed later waits. Any other timeout shows a busy cluster, not a loss.
        let waits = object.ranges.is_none() || object.may_return;
        match read(object, first).await {
            Err(error) if error.code == ErrorCode::Io => Ok(Some(object)),
            Err(error) if error.code == ErrorCode::TimedOut && waits => Ok(Some(object)),
            Err(error) if error.code != ErrorCode::NotFound => Err(error),
            _ => Ok(None),
        }
    });
    let results: Vec<_> = trials.buffer_unordered(TRIALS_AT_ONCE).collect().await;
    results.into_iter().filter_map(Result::transpose).collect()
}

impl Loss {
    /// What it lacks, for people.
    pub fn detail(&self) -> String {
        let shown = self
            .ranges
            .iter()
            .take(RANGES_SHOWN)
            .map(|(start, end)| format!("{start}-{}", end - 1));
        let mut text = match self.ranges.len() {
            0 => "unreadable".into(),
            _ => format!("bytes {}", Vec::from_iter(shown).join(", ")),
        };
        if self.ranges.len() > RANGES_SHOWN {
            let more = self.ranges.len() - RANGES_SHOWN;
            _ = write!(text, " and {more} more ranges (--json has all)");
        }

        if self.subject.is_earlier {
            text += ", in snapshots or older versions";
        }
        if self.may_return {
            text += ", until OSDs that are down return";
        }
        text
    }
}

impl Losses {
    /// One line for each loss, and an example of a restore for each kind.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for loss in &self.losses {
            let Subject { kind, name, path, .. } = &loss.subject;
            let kind = format!("{kind:?}").to_lowercase();
            let label = [name].into_iter().chain(path).map(|it| printable(it, 4096));
            _ = writeln!(text, "{kind} {}: {}", Vec::from_iter(label).join(" "), loss.detail());
        }
        for what in &self.unknown {
            _ = writeln!(text, "not examined: {}", printable(what, 4096));
        }

        let kinds = self.losses.chunk_by(|a, b| a.subject.kind == b.subject.kind);
        let examples =
            kinds.filter_map(|all| all.iter().find_map(|it| it.subject.restore.as_ref()));
        for (at, command) in examples.enumerate() {
            if at == 0 {
                text += "\nSnapshots that share these bytes lack them too. To restore from the backups in \
                         REPO:\n";
            }
            _ = writeln!(text, "    {}", printable(command, 8192));
        }

        for pool in &self.s3_garbage {
            _ = writeln!(
                text,
                "\nData of deleted keys stays until `nacre s3 gc --now --pool {}`, and that of \
                 unfinished uploads until they are aborted.",
                printable(&quoted(pool), 200)
            );
        }
        if self.losses.iter().any(|loss| loss.subject.is_earlier) {
            text += "\nBackups keep hidden snapshots, which `nacre backup release REPO` removes.\n";
        }
        text
    }
}

/// Prints all losses, and fails if there are any or may be.
pub fn run(context: &Context) -> anyhow::Result<()> {
    let all =
        context.with_cluster(async |cluster: Cluster| find(&cluster, Scope::Cluster).await)?;
    let is_whole = all.losses.is_empty() && all.unknown.is_empty();
    let text = if is_whole { "no data is known to be unreadable".into() } else { all.text() };
    output::print(context.format, &serde_json::to_value(&all)?, |_| text);

    ensure!(
        all.losses.is_empty(),
        "some data cannot be read: see docs/operations/troubleshooting.md#lost-data"
    );
    ensure!(is_whole, "not all data could be examined: repeat the command once all PGs are active");
    Ok(())
}
