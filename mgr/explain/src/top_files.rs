//! The file systems in `nacre top`: the busiest trees, mounts and files.
//!
//! The OSDs estimate the data rates from sampled operations. The metadata servers count their
//! requests, and supply the paths.

use crate::gather::{Boxed, join};
use crate::top::rate;
use nacre_admin::fs_clients::{File, MdsCommand};
use nacre_admin::fs_inspect::Activity;
use nacre_admin::osd_daemon::stages::Load;
use nacre_admin::text::Table;
use nacre_client::fs::admin;
use nacre_client::{Cluster, Result};
use nacre_maps::FsMap;
use nacre_types::Epoch;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The rows of each table.
const ROWS_MAX: usize = 10;
const TREES_AT_ONCE: usize = 16;
/// A server searches for paths for up to 2 s. After this time no further trees are asked.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The busiest file systems and subvolumes, their mounts, and their files.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FileTop {
    trees: Vec<Row>,
    clients: Vec<Row>,
    files: Vec<Row>,
    /// The trees whose metadata requests and paths are missing, each with the reason.
    not_answered: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize)]
struct Row {
    /// `FS` or `FS/SUBVOLUME`.
    filesystem: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<String>,
    #[serde(flatten)]
    file: Option<File>,
    #[serde(flatten)]
    rates: Rates,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Rates {
    requests_per_sec: f64,
    reads_per_sec: f64,
    writes_per_sec: f64,
    read_bytes_sec: f64,
    write_bytes_sec: f64,
}

impl Rates {
    fn operations(&self) -> f64 {
        self.requests_per_sec + self.reads_per_sec + self.writes_per_sec
    }
}

/// What is known of one tree: its clients by entity and instance, and its files by inode.
#[derive(Default)]
struct TreeLoad {
    total: Rates,
    clients: BTreeMap<(String, u64), (Option<String>, Rates)>,
    files: BTreeMap<u64, (Option<String>, Rates)>,
}

fn per_second(count: u64, window_ms: u64) -> f64 {
    count as f64 * 1000.0 / window_ms.max(1) as f64
}

impl TreeLoad {
    fn of_osds<'a>(map: &FsMap, loads: impl Iterator<Item = &'a Load>) -> BTreeMap<u32, TreeLoad> {
        let mut trees: BTreeMap<u32, TreeLoad> = BTreeMap::new();
        for (window_ms, file) in
            loads.flat_map(|load| load.files.iter().map(|f| (load.window_ms, f)))
        {
            if map.file_systems.get(&file.tree).is_none_or(|fs| fs.data_pool.0 != file.load.pool) {
                continue;
            }
            let tree = trees.entry(file.tree).or_default();
            let client = tree.clients.entry((file.load.entity.clone(), file.instance)).or_default();
            for rates in
                [&mut tree.total, &mut client.1, &mut tree.files.entry(file.ino).or_default().1]
            {
                rates.reads_per_sec += per_second(file.load.reads, window_ms);
                rates.writes_per_sec += per_second(file.load.writes, window_ms);
                rates.read_bytes_sec += per_second(file.load.read_bytes, window_ms);
                rates.write_bytes_sec += per_second(file.load.written_bytes, window_ms);
            }
        }
        trees
    }

    fn busiest_inodes(&self) -> Vec<u64> {
        let mut files: Vec<_> =
            self.files.iter().map(|(&ino, file)| (ino, file.1.operations())).collect();
        files.sort_by(|a, b| b.1.total_cmp(&a.1));
        files.into_iter().take(ROWS_MAX).map(|(ino, _)| ino).collect()
    }

    fn add(&mut self, activity: Activity) {
        for client in activity.clients {
            let label = format!("{} ({} at {})", client.id, client.entity, client.mount);
            let row = self.clients.entry((client.entity, client.instance)).or_default();
            row.0 = Some(label);
            row.1.requests_per_sec = per_second(client.requests, activity.window_ms);
            self.total.requests_per_sec += row.1.requests_per_sec;
        }
        for (file, requests) in activity.files {
            let row = self.files.entry(file.ino).or_default();
            row.0 = file.path;
            row.1.requests_per_sec = per_second(requests, activity.window_ms);
        }
    }
}

impl FileTop {
    /// Adds what the metadata servers know to the OSDs' loads.
    pub(crate) async fn gather(cluster: &Cluster, loads: &[Load]) -> FileTop {
        let mut top = FileTop::default();
        let Some(map) = fsmap(cluster).await else { return top };
        let mut loads = TreeLoad::of_osds(&map, loads.iter());
        let tree = |(&id, fs): (&u32, &nacre_maps::FileSystem)| {
            (id, fs.name.clone(), loads.remove(&id).unwrap_or_default())
        };
        let mut trees: Vec<_> = map.file_systems.iter().map(tree).collect();
        trees.sort_by(|a, b| b.2.total.operations().total_cmp(&a.2.total.operations()));
        let until = cluster.now() + REPLY_TIMEOUT;
        for some in trees.chunks_mut(TREES_AT_ONCE) {
            let timeout = until.since(cluster.now());
            let ask = |(id, _, load): &(u32, String, TreeLoad)| {
                let (id, command) = (*id, MdsCommand::Top { inodes: load.busiest_inodes() });
                Box::pin(async move { admin::ask_within(cluster, id, &command, timeout).await })
                    as Boxed<'_, Result<Activity>>
            };
            let replies = join(some.iter().map(ask).collect()).await;
            for ((_, name, load), reply) in some.iter_mut().zip(replies) {
                match reply {
                    Ok(activity) => load.add(activity),
                    Err(error) => drop(top.not_answered.insert(name.clone(), error.message)),
                }
                top.add(name, std::mem::take(load));
            }
        }
        top
    }

    fn add(&mut self, name: &str, load: TreeLoad) {
        let row = |client, file, rates| Row { filesystem: name.into(), client, file, rates };
        self.trees.push(row(None, None, load.total));
        for ((entity, _), (label, rates)) in load.clients {
            self.clients.push(row(label.or(Some(entity)), None, rates));
        }
        for (ino, (path, rates)) in load.files {
            self.files.push(row(None, Some(File { ino, path }), rates));
        }
        for rows in [&mut self.trees, &mut self.clients, &mut self.files] {
            rows.retain(|row| row.rates.operations() > 0.0);
            rows.sort_by(|a, b| b.rates.operations().total_cmp(&a.rates.operations()));
            rows.truncate(ROWS_MAX);
        }
    }
}

/// `None` if the cluster has no file system, and so perhaps no fsmap to wait for.
async fn fsmap(cluster: &Cluster) -> Option<std::rc::Rc<FsMap>> {
    if cluster.current_fsmap().is_none() {
        let status = nacre_admin::fs::Status { name: None };
        cluster.ask_within(&status, REPLY_TIMEOUT).await.ok()?.filesystems.first()?;
    }
    cluster.fsmap_after(Epoch::ZERO, Some(REPLY_TIMEOUT)).await.ok()
}

impl fmt::Display for FileTop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tables =
            [(&self.trees, None), (&self.clients, Some("CLIENT")), (&self.files, Some("PATH"))];
        for (rows, last) in tables.into_iter().filter(|(rows, _)| !rows.is_empty()) {
            let headings = ["FILE SYSTEM", "METADATA/S", "READS/S", "WRITES/S", "READ", "WRITTEN"];
            let mut table = Table::new(&headings.into_iter().chain(last).collect::<Vec<_>>());
            for Row { filesystem, client, file, rates } in rows {
                let cells = [
                    filesystem.clone(),
                    format!("{:.1}", rates.requests_per_sec),
                    format!("{:.1}", rates.reads_per_sec),
                    format!("{:.1}", rates.writes_per_sec),
                    rate(rates.read_bytes_sec),
                    rate(rates.write_bytes_sec),
                ];
                table.row(
                    cells.into_iter().chain(client.clone()).chain(file.as_ref().map(File::label)),
                );
            }
            write!(f, "\n{}", table.render())?;
        }
        for (name, why) in self.not_answered.iter().take(ROWS_MAX) {
            writeln!(f, "Without the metadata server of '{name}': {why}.")?;
        }
        Ok(())
    }
}
