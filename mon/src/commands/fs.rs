//! File systems: made, listed, removed. Who serves them is the leader's affair
//! (`leader/mds_work.rs`).

use super::subvolume::removal;
use super::{Context, Done, Failure, pool};
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::fs::{
    Create, Created, FileSystem, FileSystems, Rm, Served, Server, Standing, Status,
};
use nacre_admin::{pool as admin_pool, status};
use nacre_maps::{FsMap, MdsInfo, OsdMap};
use nacre_types::{Epoch, PoolId};
use nacre_wire::ErrorCode;

const NAME_BYTES_MAX: usize = 64;
/// All clients and servers get the whole fsmap with each of its changes.
const FILE_SYSTEMS_MAX: usize = 200;
/// What pools of file systems are for, in Ceph's word.
const APPLICATION: &str = "cephfs";

fn check_name(name: &str) -> Result<(), Failure> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(legal) {
        let shown: String = name.chars().take(80).collect();
        let text = format!(
            "'{shown}' is not a valid file system name: use 1 to {NAME_BYTES_MAX} letters, digits, '.', '_', '-'"
        );
        return Err(Failure::invalid(text));
    }
    Ok(())
}

/// Takes the ID of a new file system or subvolume.
pub(super) fn next_id(draft: &mut Draft<'_>) -> Result<u32, Failure> {
    let map = draft.fsmap_mut();
    let used_up = || Failure::new(ErrorCode::TooLarge, "all file system IDs have been used");
    map.last_id = map.last_id.checked_add(1).ok_or_else(used_up)?;
    Ok(map.last_id)
}

pub(super) fn no_file_system(name: &str) -> Failure {
    let shown: String = name.chars().take(80).collect();
    Failure::not_found(format!("there is no file system '{shown}': `nacre fs ls` lists them"))
}

pub(super) fn create(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Create,
) -> Result<Done<Created>, Failure> {
    let name = &order.name;
    check_name(name)?;
    let pool_name = |id: PoolId| draft.pool(id).map_or_else(String::new, |pool| pool.name.clone());
    if let Some((id, fs)) = draft.fsmap().by_name(name) {
        let (metadata_pool, data_pool) = (pool_name(fs.metadata_pool), pool_name(fs.data_pool));
        let is_that = |named: &Option<String>, pool| named.as_ref().is_none_or(|name| name == pool);
        if !is_that(&order.metadata_pool, &metadata_pool) || !is_that(&order.data_pool, &data_pool)
        {
            let text = format!(
                "there is a file system '{name}' already, in pools '{metadata_pool}' and '{data_pool}'"
            );
            return Err(Failure::new(ErrorCode::AlreadyExists, text));
        }
        // As with pools, so that scripts can be run twice.
        let known = Created { id, metadata_pool, data_pool };
        return Ok(Done::new(format!("file system '{name}' already exists")).with(known));
    }
    if draft.fsmap().without_subvolumes().count() >= FILE_SYSTEMS_MAX {
        return Err(Failure::invalid(format!("there are {FILE_SYSTEMS_MAX} file systems already")));
    }
    let metadata_pool = empty_pool(draft, context, &order.metadata_pool, &format!("{name}.meta"))?;
    let data_pool = empty_pool(draft, context, &order.data_pool, &format!("{name}.data"))?;
    if metadata_pool == data_pool {
        return Err(Failure::invalid("metadata and data need a pool each"));
    }
    let fenced_in = if draft.changes_osdmap() { draft.epoch() } else { draft.state.osdmap.epoch() };
    let id = next_id(draft)?;
    let made = nacre_maps::FileSystem {
        name: name.clone(),
        metadata_pool,
        data_pool,
        run: 0,
        server: None,
        fenced_in,
    };
    draft.fsmap_mut().file_systems.insert(id, made);
    context.memory.servers.assign(draft, context.now);
    let pool_name = |id: PoolId| draft.pool(id).map_or_else(String::new, |pool| pool.name.clone());
    let (metadata_pool, data_pool) = (pool_name(metadata_pool), pool_name(data_pool));
    let mut message =
        format!("file system '{name}' created in pools '{metadata_pool}' and '{data_pool}'");
    if draft.fsmap().server_of(id).is_none() {
        message += "; no metadata server is running. Create one: `nacre mds create`";
    }
    Ok(Done::new(message).with(Created { id, metadata_pool, data_pool }))
}

/// The pool that was named, or one of the usual name, made if there is none. It must hold nothing,
/// and be for nothing else.
fn empty_pool(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    named: &Option<String>,
    usual: &str,
) -> Result<PoolId, Failure> {
    let name = named.as_deref().unwrap_or(usual);
    let Some((id, known)) = draft.pool_by_name(name) else {
        if named.is_some() {
            return Err(pool::no_pool(name));
        }
        let application = Some(APPLICATION.to_string());
        let order =
            admin_pool::Create { pool: name.into(), application, ..admin_pool::Create::default() };
        return Ok(PoolId(pool::create(draft, context, &order)?.answer.pool_id));
    };
    let instead = "name others with --metadata-pool and --data-pool";
    if let Some(other) = known.applications.iter().find(|application| *application != APPLICATION) {
        let text = format!("pool '{name}' is for {other}: {instead}");
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    pool::has_no_file_system(draft, id)?;
    let objects = context.memory.pool_use().get(&id).map_or(0, |used| used.objects);
    if objects > 0 {
        let text = format!("pool '{name}' holds {objects} objects already: {instead}");
        return Err(Failure::new(ErrorCode::NotEmpty, text));
    }
    if let Some(pool) = draft.pool_mut(id).filter(|pool| pool.applications.is_empty()) {
        pool.applications.push(APPLICATION.into());
    }
    Ok(id)
}

pub(super) fn rm(draft: &mut Draft<'_>, order: &Rm) -> Result<Done, Failure> {
    let name = &order.name;
    let Some((id, fs)) = draft.fsmap().by_name(name) else { return Err(no_file_system(name)) };
    if !order.yes {
        let text = format!(
            "this destroys all files of '{name}'. To confirm, run `nacre fs rm {name} --yes-i-really-mean-it`"
        );
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    let pools = [fs.metadata_pool, fs.data_pool];
    let pools = pools.map(|id| draft.pool(id).map_or_else(String::new, |pool| pool.name.clone()));
    removal::remove_file_system(draft, id)?;
    draft.fsmap_mut().file_systems.remove(&id);
    Ok(Done::new(format!(
        "file system '{name}' removed; its pools '{}' and '{}' are left: `nacre pool rm`",
        pools[0], pools[1]
    )))
}

pub(super) fn ls(state: &Service) -> FileSystems {
    let name = |id: PoolId| pool_name(&state.osdmap, id);
    let systems = state.fsmap.without_subvolumes().map(|(id, fs)| FileSystem {
        id,
        name: fs.name.clone(),
        metadata_pool: name(fs.metadata_pool),
        metadata_pool_id: fs.metadata_pool.0,
        data_pools: vec![name(fs.data_pool)],
        data_pool_ids: vec![fs.data_pool.0],
    });
    FileSystems(systems.collect())
}

fn pool_name(map: &OsdMap, id: PoolId) -> String {
    map.pool(id).map_or_else(String::new, |pool| pool.name.clone())
}

fn server(map: &FsMap, id: u32) -> Option<String> {
    map.server_of(id).map(|(name, _)| name.to_string())
}

pub(super) fn status(
    state: &Service,
    context: &Context<'_>,
    asked: &Status,
) -> Result<Standing, Failure> {
    let map = &state.fsmap;
    if let Some(name) = asked.name.as_ref().filter(|name| map.by_name(name).is_none()) {
        return Err(no_file_system(name));
    }
    let is_asked =
        |name: &String| asked.name.as_ref().is_none_or(|only| name.split('/').next() == Some(only));
    let systems = map.file_systems.iter().filter(|(_, fs)| is_asked(&fs.name));
    let served = systems.map(|(&id, fs)| {
        let Epoch(fenced_in) = fs.fenced_in;
        Served { id, name: fs.name.clone(), mds: server(map, id), run: fs.run, fenced_in }
    });
    let describe = |(name, info): (&String, &MdsInfo)| Server {
        name: name.clone(),
        host: info.host.clone(),
        address: info.address.clone(),
        client: format!("mds.{name}:{:x}", info.instance),
        filesystems: map.served_by(name, info.instance).map(|(_, fs)| fs.name.clone()).collect(),
        heard_ms: context
            .memory
            .servers
            .heard(name, info.instance)
            .map(|at| context.now.since(at).as_millis() as u64),
    };
    let servers = map.servers.iter().map(describe);
    let of_it = |server: &Server| asked.name.is_none() || server.filesystems.iter().any(is_asked);
    Ok(Standing {
        epoch: map.epoch.0,
        filesystems: served.collect(),
        servers: servers.filter(of_it).collect(),
    })
}

/// For `nacre status`.
pub(super) fn overview(map: &FsMap) -> status::Files {
    let systems = map.without_subvolumes().map(|(id, fs)| status::FileSystem {
        id,
        name: fs.name.clone(),
        mds: server(map, id),
    });
    status::Files { epoch: map.epoch.0, filesystems: systems.collect(), standby: map.standbys() }
}
