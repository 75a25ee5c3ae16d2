//! Creating, finding and deleting pools, and their statistics and applications.

use super::{Io, Rados};
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_admin::{pg, pool, status};
use nacre_ceph::{Error, Result};
use nacre_client::{Cluster, Pool};
use nacre_types::PoolId;

/// `struct rados_pool_stat_t`. Clones, missing objects and transferred bytes stay 0.
#[derive(Default)]
#[repr(C)]
pub struct PoolStat {
    bytes: u64,
    kb: u64,
    objects: u64,
    clones: u64,
    copies: u64,
    missing_on_primary: u64,
    unfound: u64,
    degraded: u64,
    reads: u64,
    read_kb: u64,
    writes: u64,
    written_kb: u64,
    user_bytes: u64,
    compression: [u64; 3],
}

/// The number and name of a pool.
pub fn find(cluster: Handle<Rados>, id: i64) -> Result<(PoolId, String)> {
    cluster.get()?.call(async move |cluster| {
        let id = PoolId(id.try_into().map_err(|_| libc::ENOENT)?);
        Ok((id, cluster.pool_of_id(id).await?.name().into()))
    })
}

fn create(cluster: Handle<Rados>, name: Text, rule: Option<u8>) -> Result<i32> {
    let (pool, rule) = (name.text()?, rule.map(|rule| rule.to_string()));
    cluster.get()?.call(async move |cluster| {
        // NFS-Ganesha creates its pool at each start, with a credential that may not.
        if cluster.pools().await?.iter().any(|(_, name)| *name == pool) {
            return Err(libc::EEXIST.into());
        }
        let created = cluster.ask(&pool::Create { pool, rule, ..Default::default() }).await?;
        Ok(created.pg_num.map(|_| 0).ok_or(libc::EEXIST)?)
    })
}

/// Stores as many whole names as fit, and returns the room that all need.
fn put_names(buffer: Buffer, room: usize, names: &[String]) -> Result<i32> {
    if room > 0 {
        buffer.zero(room)?;
    }
    let mut needed = 0;
    for name in names {
        let _ = buffer.add(needed).put_text(room.saturating_sub(needed), name);
        needed += name.len() + 1;
    }
    Ok(needed as i32 + 1)
}

async fn pgs(cluster: &Cluster, pool: &str) -> Result<Vec<pg::Pg>> {
    let (mut all, mut list) =
        (Vec::new(), pg::Ls { pool: Some(pool.into()), ..Default::default() });
    loop {
        let page = cluster.ask(&list).await?;
        all.extend(page.pg_stats);
        list.after = page.next_after;
        if list.after.is_none() {
            return Ok(all);
        }
    }
}

async fn stat(pool: Pool) -> Result<PoolStat> {
    let (cluster, mut stat) = (pool.cluster(), PoolStat::default());
    let pools = cluster.ask(&status::Df { detail: false }).await?.pools;
    let space = &pools.iter().find(|it| it.id == pool.id().0).ok_or(libc::ENOENT)?.stats;
    (stat.bytes, stat.kb) = (space.bytes_used, space.bytes_used.div_ceil(1024));
    (stat.objects, stat.user_bytes) = (space.objects, space.stored);
    let size = cluster.osdmap().await?.pool(pool.id()).ok_or(libc::ENOENT)?.size;
    stat.copies = space.objects * u64::from(size);
    for pg::Pg { stat_sum, .. } in pgs(cluster, pool.name()).await? {
        stat.unfound += stat_sum.num_objects_unfound;
        stat.degraded += stat_sum.num_objects_degraded;
        stat.reads += stat_sum.num_read;
        stat.writes += stat_sum.num_write;
    }
    Ok(stat)
}

async fn applications(pool: &Pool) -> Result<Vec<String>> {
    let map = pool.cluster().osdmap().await?;
    let mut names = map.pool(pool.id()).ok_or(libc::ENOENT)?.applications.clone();
    names.sort();
    Ok(names)
}

export!(
    fn rados_pool_create(cluster: Handle<Rados>, name: Text) -> i32 {
        create(cluster, name, None)
    }

    fn rados_pool_create_with_crush_rule(cluster: Handle<Rados>, name: Text, rule: u8) -> i32 {
        create(cluster, name, Some(rule))
    }

    fn rados_pool_delete(cluster: Handle<Rados>, name: Text) -> i32 {
        let remove = pool::Rm { pool: name.text()?, pool2: Some(name.text()?), yes: true };
        cluster.get()?.call(async move |cluster| Ok(cluster.ask(&remove).await.map(|()| 0)?))
    }

    fn rados_pool_list(cluster: Handle<Rados>, buffer: Buffer, room: usize) -> i32 {
        let mut pools = cluster.get()?.call(async |cluster| Ok(cluster.pools().await?))?;
        pools.sort();
        put_names(buffer, room, &pools.into_iter().map(|(_, name)| name).collect::<Vec<_>>())
    }

    fn rados_pool_lookup(cluster: Handle<Rados>, name: Text) -> i64 {
        cluster
            .get()?
            .call(async move |cluster| Ok(cluster.pool(&name.text()?).await?.id().0.into()))
    }

    fn rados_pool_reverse_lookup(
        cluster: Handle<Rados>,
        id: i64,
        buffer: Buffer,
        room: usize,
    ) -> i32 {
        buffer.put_text(room, &find(cluster, id)?.1)
    }

    // A pool that is not a cache tier is its own base.
    fn rados_pool_get_base_tier(cluster: Handle<Rados>, id: i64, base: Ptr<i64>) -> i32 {
        find(cluster, id).and_then(|_| base.set(id))
    }

    fn rados_inconsistent_pg_list(
        cluster: Handle<Rados>,
        id: i64,
        buffer: Buffer,
        room: usize,
    ) -> i32 {
        let (_, pool) = find(cluster, id)?;
        let mut pgs = cluster.get()?.call(async move |cluster| pgs(&cluster, &pool).await)?;
        pgs.retain(|pg| pg.is("inconsistent"));
        put_names(buffer, room, &pgs.iter().map(|pg| pg.pgid.to_string()).collect::<Vec<_>>())
    }

    fn rados_cluster_stat(cluster: Handle<Rados>, result: Ptr<[u64; 4]>) -> i32 {
        cluster.get()?.call(async move |cluster| {
            let status::Space { stats, pools } = cluster.ask(&status::Df { detail: false }).await?;
            let objects = pools.iter().map(|pool| pool.stats.objects).sum();
            let (used, available) = (stats.total_used_bytes, stats.total_avail_bytes);
            result.set([stats.total_bytes >> 10, used >> 10, available >> 10, objects])
        })
    }

    fn rados_ioctx_pool_stat(io: Io, result: Ptr<PoolStat>) -> i32 {
        io.get()?.call_on_pool(async move |pool| result.set(stat(pool).await?))
    }

    // Erasure-coded pools take writes of any alignment too.
    fn rados_ioctx_pool_requires_alignment(io: Io) -> i32 {
        io.get().map(|_| 0)
    }

    fn rados_ioctx_pool_requires_alignment2(io: Io, is_required: Ptr<i32>) -> i32 {
        io.get().and_then(|_| is_required.set(0))
    }

    fn rados_ioctx_pool_required_alignment(io: Io) -> u64 {
        io.get().map(|_| 0)
    }

    fn rados_ioctx_pool_required_alignment2(io: Io, alignment: Ptr<u64>) -> i32 {
        io.get().and_then(|_| alignment.set(0))
    }

    fn rados_application_enable(io: Io, name: Text, force: i32) -> i32 {
        io.get()?.call_on_pool(async move |pool| {
            let (app, known) = (name.text()?, applications(&pool).await?);
            if force == 0 && !known.is_empty() && !known.contains(&app) {
                return Err(Error::new(libc::EPERM, "the pool already has another application"));
            }
            pool.cluster().ask(&pool::EnableApplication { pool: pool.name().into(), app }).await?;
            Ok(0)
        })
    }

    fn rados_application_list(io: Io, names: Buffer, room: Ptr<usize>) -> i32 {
        io.get()?.call_on_pool(async move |pool| {
            names.fill_texts(room, applications(&pool).await?).map(|_| 0)
        })
    }
);
