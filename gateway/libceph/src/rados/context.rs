//! `rados_ioctx_t`: a pool, and where in it calls work.

use super::Rados;
use super::snapshots::Snapshots;
use crate::connection::{Connection, Session, lock};
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result};
use nacre_client::Pool;
use nacre_types::PoolId;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const ALL_NAMESPACES: &str = "\x01";

pub type Io = Handle<Context>;

pub struct Context {
    pub rados: Arc<Rados>,
    pub connection: Arc<Connection>,
    pub pool: PoolId,
    timeout: Option<Duration>,
    /// Its setter cannot fail, so the calls that would use a bad name do.
    namespace: Mutex<Result<String>>,
    has_locator: AtomicBool,
    pub(super) snapshots: Mutex<Snapshots>,
    /// The version of the object after the last synchronous call.
    pub(super) last_version: Arc<AtomicU64>,
}

/// The pool and namespace of a context, as they were when a call began.
#[derive(Clone)]
pub struct Place {
    pool: PoolId,
    pub namespace: String,
    timeout: Option<Duration>,
}

impl Place {
    pub async fn pool(&self, session: &Session) -> Result<Pool> {
        let pool = session.cluster.pool_of_id(self.pool).await?;
        Ok(pool.with_namespace(&self.namespace).with_timeout(self.timeout))
    }
}

impl Context {
    fn new(rados: Arc<Rados>, pool: PoolId) -> Result<Context> {
        let (connection, timeout) =
            (rados.connection()?, rados.config().timeout("rados_osd_op_timeout"));
        let namespace = Mutex::new(Ok(String::new()));
        let (has_locator, snapshots, last_version) = Default::default();
        Ok(Context {
            rados,
            connection,
            pool,
            timeout,
            namespace,
            has_locator,
            snapshots,
            last_version,
        })
    }

    pub fn place(&self) -> Result<Place> {
        let place = self.place_to_list()?;
        if self.has_locator.load(Relaxed) {
            return Err(Error::unsupported("not supported: locator keys"));
        } else if place.namespace == ALL_NAMESPACES {
            return Err(Error::invalid("only a listing can use all namespaces"));
        }
        Ok(place)
    }

    /// Its namespace may be [`ALL_NAMESPACES`].
    pub(super) fn place_to_list(&self) -> Result<Place> {
        Ok(Place {
            pool: self.pool,
            namespace: lock(&self.namespace).clone()?,
            timeout: self.timeout,
        })
    }

    /// Like [`Context::call`], for work that concerns no namespace.
    pub(super) fn call_on_pool(
        &self,
        work: impl AsyncFnOnce(Pool) -> Result<i32> + Send + 'static,
    ) -> Result<i32> {
        let id = self.pool;
        self.rados.call(async move |cluster| work(cluster.pool_of_id(id).await?).await)
    }

    /// Runs `work` on the connection's thread, and waits for it.
    pub fn call<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Pool) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let place = self.place()?;
        self.connection.call(async move |session| work(place.pool(&session).await?).await)
    }
}

export!(
    fn rados_ioctx_create(cluster: Handle<Rados>, name: Text, io: Ptr<Io>) -> i32 {
        let (cluster, name) = (cluster.get()?, name.text()?);
        let pool = cluster.call(async move |cluster| Ok(cluster.pool(&name).await?.id()))?;
        io.required()?.set(Handle::new(Context::new(cluster, pool)?))
    }

    fn rados_ioctx_create2(cluster: Handle<Rados>, id: i64, io: Ptr<Io>) -> i32 {
        let (pool, _) = super::pools::find(cluster, id)?;
        io.required()?.set(Handle::new(Context::new(cluster.get()?, pool)?))
    }

    fn rados_ioctx_destroy(io: Io) {
        io.release()
    }

    fn rados_ioctx_set_namespace(io: Io, name: Text) {
        *lock(&io.get()?.namespace) = name.optional().map(Option::unwrap_or_default);
        Ok(())
    }

    fn rados_ioctx_get_namespace(io: Io, buffer: Buffer, room: u32) -> i32 {
        buffer.put_text(room as usize, &lock(&io.get()?.namespace).clone()?)
    }

    fn rados_ioctx_get_id(io: Io) -> i64 {
        Ok(io.get()?.pool.0.into())
    }

    fn rados_ioctx_get_pool_name(io: Io, buffer: Buffer, room: u32) -> i32 {
        io.get()?.call_on_pool(async move |pool| buffer.put_text(room as usize, pool.name()))
    }

    fn rados_ioctx_get_cluster(io: Io) -> Handle<Rados> {
        Ok(Handle::lend(&io.get()?.rados))
    }

    fn rados_ioctx_cct(io: Io) -> Handle<Mutex<Config>> {
        Ok(Handle::lend(&io.get()?.rados.config))
    }

    fn rados_ioctx_locator_set_key(io: Io, key: Text) {
        io.get().map(|io| io.has_locator.store(!matches!(key.optional(), Ok(None)), Relaxed))
    }

    fn rados_get_last_version(io: Io) -> u64 {
        Ok(io.get()?.last_version.load(Relaxed))
    }

    // A write to a full pool always fails at once, which is what these ask for.
    fn rados_set_pool_full_try(_io: Io) {
        Ok(())
    }

    fn rados_set_osdmap_full_try(_io: Io) {
        Ok(())
    }

    fn rados_unset_pool_full_try(_io: Io) {
        Ok(())
    }

    fn rados_unset_osdmap_full_try(_io: Io) {
        Ok(())
    }
);
