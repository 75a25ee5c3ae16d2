//! `nacre explain fs`: a file's server, holders, locks, quotas and objects, and why it waits.

use crate::gather::{Boxed, join};
use crate::{Cause, Explanation, Operation, Question, explain};
use nacre_admin::fs_clients::MdsCommand;
use nacre_admin::fs_inspect::{Blocked, Inspection};
use nacre_admin::fs_tree::Tree;
use nacre_admin::text::{Table, human_bytes, list, printable};
use nacre_client::fs::layout::{
    DATA_OBJECT_BYTES, DIRECTORY, REGULAR, SYMLINK, TYPE_MASK, data_object, namespace,
};
use nacre_client::fs::{Naming, admin, subvolume};
use nacre_client::{Cluster, ErrorCode, Result};
use nacre_maps::OsdMap;
use nacre_types::{ObjectId, PoolId};
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt;
use std::time::Duration;

/// How long the metadata server has to reply. It waits up to 3 s for its own reads.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// The data objects that are listed: the first ones and the last.
const DATA_OBJECTS_MAX: u64 = 8;

/// The answer of `nacre explain fs`.
#[derive(Clone, Debug, Serialize)]
pub struct FileExplanation {
    /// `FS` or `FS/SUBVOLUME`.
    filesystem: String,
    path: String,
    server: Option<String>,
    #[serde(flatten)]
    file: Inspection,
    objects: Vec<Located>,
    objects_omitted: u64,
    /// Why the OSDs do not serve some of those objects, once for each cause.
    #[serde(skip)]
    stuck: Vec<Explanation>,
}

/// An object and its OSDs, the primary first.
#[derive(Clone, Debug, Serialize)]
struct Located {
    pool: String,
    namespace: String,
    object: String,
    pg: String,
    osds: Vec<u32>,
}

/// Explains a path in the file system or subvolume with the ID `tree`, which is shown as `name`.
pub async fn explain_file(
    cluster: &Cluster,
    tree: u32,
    name: &str,
    path: &str,
) -> Result<FileExplanation> {
    let tree = subvolume::tree(cluster, tree).await?;
    let command = MdsCommand::Inspect { path: path.into() };
    let reply = admin::ask_within(cluster, tree.id, &command, REPLY_TIMEOUT).await;
    let server = cluster.current_fsmap().and_then(|map| {
        let (name, info) = map.server_of(tree.id)?;
        Some(format!("mds.{name} on {} ({})", printable(&info.host, 256), info.address))
    });
    let mut file = match reply {
        Err(error) if error.code == ErrorCode::TimedOut => without_server(server.is_some()),
        reply => reply?,
    };
    if let Some(object) = &file.unread_object {
        let text = format!("the metadata server cannot read {object}");
        file.waits.push(Blocked { cause: "read".into(), text, client: None });
    }
    let (objects, objects_omitted) = locate(&*cluster.osdmap().await?, &tree, &file);
    let stuck = stuck_objects(cluster, &objects).await;
    let (filesystem, path) = (name.into(), path.into());
    Ok(FileExplanation { filesystem, path, server, file, objects, objects_omitted, stuck })
}

fn without_server(is_assigned: bool) -> Inspection {
    let text = match is_assigned {
        true => "the metadata server is starting or does not reply: see `nacre health detail`",
        false => "no metadata server is running: start one, and see `nacre fs status`",
    };
    Inspection {
        waits: vec![Blocked { cause: "no_server".into(), text: text.into(), client: None }],
        // A server needs these to start.
        metadata_objects: vec!["head".into(), "main".into()],
        ..Inspection::default()
    }
}

/// Also returns the number of data objects that are left out.
fn locate(map: &OsdMap, tree: &Tree, file: &Inspection) -> (Vec<Located>, u64) {
    let bytes = if file.mode & TYPE_MASK == REGULAR { file.size.max(file.limit) } else { 0 };
    let count = bytes.div_ceil(DATA_OBJECT_BYTES);
    let indexes = (0..count.min(DATA_OBJECTS_MAX).saturating_sub(1)).chain(count.checked_sub(1));
    let data = indexes.map(|index| {
        (tree.data_pool, Naming::data(tree).name(&data_object(file.ino, file.generation, index)))
    });
    let metadata =
        file.metadata_objects.iter().chain(&file.unread_object).chain(&file.journal_object);
    let metadata = metadata.map(|name| (tree.metadata_pool, Naming::metadata(tree).name(name)));
    let located = metadata.chain(data).filter_map(|(pool, object)| {
        let namespace = namespace(tree.id);
        let pg = map.object_pg(&ObjectId::new(PoolId(pool), &namespace, &object).ok()?)?;
        let osds = map.pg(pg)?.acting.iter().map(|osd| osd.0).collect();
        let pool = map.pool(PoolId(pool))?.name.clone();
        Some(Located { pool, namespace, object, pg: pg.to_string(), osds })
    });
    (located.collect(), count.saturating_sub(DATA_OBJECTS_MAX))
}

async fn stuck_objects(cluster: &Cluster, objects: &[Located]) -> Vec<Explanation> {
    let ask = |Located { pool, namespace, object, .. }| {
        let operation = Operation { pool, namespace, object, ..Operation::default() };
        Box::pin(async move { explain(cluster, &Question::Operation(operation)).await })
            as Boxed<'_, Explanation>
    };
    let mut stuck = join(objects.iter().cloned().map(ask).collect()).await;
    stuck.retain(|one| one.cause != Cause::Nothing);
    stuck.sort_by_key(|one| one.cause);
    stuck.dedup_by_key(|one| one.cause);
    stuck
}

impl FileExplanation {
    /// The explanation for programs. `cause` is the code of the first reason to wait.
    pub fn to_json(&self) -> Value {
        let mut json = json!(self);
        let of_osds = self.stuck.first().map(|one| one.cause.code());
        let of_server = self.file.waits.first().map(|wait| wait.cause.as_str());
        json["cause"] = of_osds.or(of_server).unwrap_or(Cause::Nothing.code()).into();
        json["stuck_objects"] = self.stuck.iter().map(Explanation::to_json).collect();
        json
    }

    fn write_file(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = &self.file;
        let kind = match file.mode & TYPE_MASK {
            REGULAR => format!("file of {}", human_bytes(file.size)),
            DIRECTORY => "directory".into(),
            SYMLINK => "symbolic link".into(),
            _ => "special file".into(),
        };
        writeln!(f, "inode:   {}, {kind}, link count {}", file.ino, file.nlink)?;
        for holder in &file.holders {
            let who = format!("client {} ({} at {})", holder.client, holder.entity, holder.mount);
            writeln!(f, "holder:  {who}, {}", holder.capability)?;
        }
        for lock in &file.locks {
            let end = lock.end.map_or("EOF".into(), |end| end.to_string());
            let state = if lock.waiting { "awaited" } else { "held" };
            let what = format!("{} {} {}-{end}", lock.api, lock.kind, lock.start);
            writeln!(
                f,
                "lock:    {what}, {state} by process {} of client {}",
                lock.pid, lock.client
            )?;
        }
        if file.omitted > 0 {
            writeln!(f, "         and {} more holders and locks", file.omitted)?;
        }
        for quota in &file.quotas {
            let used = human_bytes(quota.bytes);
            let bytes = quota.max_bytes.map(|max| format!("{used} of {}", human_bytes(max)));
            let files = quota.max_files.map(|max| format!("{} of {max} files", quota.files));
            let uses: Vec<String> = bytes.into_iter().chain(files).collect();
            writeln!(f, "quota:   {} uses {}", printable(&quota.path, 1000), uses.join(" and "))?;
        }
        Ok(())
    }
}

impl fmt::Display for FileExplanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "path:    {} in '{}'", printable(&self.path, 1000), self.filesystem)?;
        writeln!(f, "server:  {}", self.server.as_deref().unwrap_or("none"))?;
        if self.file.ino != 0 {
            self.write_file(f)?;
        }
        let mut table = Table::new(&["POOL", "NAMESPACE", "OBJECT", "PG", "OSDS"]);
        for Located { pool, namespace, object, pg, osds } in self.objects.iter().cloned() {
            table.row([
                pool,
                namespace,
                object.as_bytes().escape_ascii().to_string(),
                pg,
                list(&osds),
            ]);
        }
        write!(f, "\n{}", table.render())?;
        if self.objects_omitted > 0 {
            writeln!(f, "and {} more data objects, which were not checked", self.objects_omitted)?;
        }
        if self.file.waits.is_empty() && self.stuck.is_empty() {
            return writeln!(f, "\nNothing blocks this path.");
        }
        writeln!(f, "\nwhy requests wait or fail:")?;
        for wait in &self.file.waits {
            writeln!(f, "  - {}", wait.text)?;
        }
        if let Some(id) = self.file.waits.iter().find_map(|wait| wait.client) {
            writeln!(f, "\nIf client {id} hangs, evict it. DATA LOSS: its buffered writes")?;
            let tree = self.filesystem.replacen('/', " --subvolume ", 1);
            writeln!(f, "      nacre fs client evict {tree} {id}")?;
        }
        self.stuck.iter().try_for_each(|explanation| write!(f, "\n{explanation}"))
    }
}
