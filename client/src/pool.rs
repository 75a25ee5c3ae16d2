//! A pool, and the objects in it.

use crate::cluster::CallFuture;
use crate::slot::Reply;
use crate::{Cluster, ErrorCode, ObjectRequest, OpError, Response, Result};
use bytes::Bytes;
use nacre_admin::pool::{SnapCreate, SnapRm};
use nacre_types::{ObjectId, PoolId, SnapId};
use nacre_wire::Data;
use nacre_wire::op::{
    Empty, Inherit, Notify, NotifyReply, ObjectOpKind, OsdOp, Rollback, SnapList, Source, StatReply,
};
use prost::Message;
use std::rc::Rc;
use std::time::Duration;

/// Snapshots that a write names. An object that has seen none of them asks for the rest.
const SNAPS_SENT: usize = 16;

/// The snapshots that writes through a handle preserve the state for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SnapContext {
    /// Newest snapshot id known.
    pub seq: u64,
    /// Existing snapshots, newest first.
    pub snaps: Vec<u64>,
    /// What was rolled back, oldest first; for reads as well.
    pub rollbacks: Vec<Rollback>,
}

impl SnapContext {
    /// The context that preserves these snapshots, given in any order.
    pub fn of(ids: impl IntoIterator<Item = u64>) -> SnapContext {
        let mut snaps: Vec<u64> = ids.into_iter().collect();
        snaps.sort_unstable_by(|a, b| b.cmp(a));
        SnapContext { seq: snaps.first().copied().unwrap_or(0), snaps, rollbacks: Vec::new() }
    }
}

/// A handle of a pool: where to read and write, and how. Cheap to clone and to derive others from.
#[derive(Clone, Debug)]
pub struct Pool {
    cluster: Cluster,
    id: PoolId,
    name: Rc<str>,
    namespace: Rc<str>,
    snap_context: Rc<SnapContext>,
    read_snap: SnapId,
    timeout: Option<Duration>,
    lease: Option<u64>,
    /// 0 for no limit.
    listing_bytes_max: u32,
}

impl Pool {
    pub(crate) fn new(cluster: Cluster, id: PoolId, name: &str) -> Pool {
        let timeout = cluster.timeout();
        Pool {
            cluster,
            id,
            name: name.into(),
            namespace: "".into(),
            snap_context: Rc::default(),
            read_snap: SnapId::HEAD,
            timeout,
            lease: None,
            listing_bytes_max: 0,
        }
    }

    /// The client that this handle's operations go through.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The pool's number in the osdmap, by which operations are routed.
    pub fn id(&self) -> PoolId {
        self.id
    }

    /// The name that the pool had when it was looked up.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The namespace that this handle reads and writes in; empty for the default one.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Whether the osdmap here says that the cluster is full, or the pool has reached its quota.
    pub fn is_full(&self) -> bool {
        let Some(map) = self.cluster.current_osdmap() else { return false };
        map.lacks_space(self.id) || map.pool(self.id).is_some_and(|pool| pool.full)
    }

    /// After how long operations through this handle fail; `None` waits for ever.
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// The same pool, in a namespace.
    #[must_use]
    pub fn with_namespace(&self, namespace: &str) -> Pool {
        Pool { namespace: namespace.into(), ..self.clone() }
    }

    /// Writes preserve what these snapshots saw.
    #[must_use]
    pub fn with_snap_context(&self, context: SnapContext) -> Pool {
        Pool { snap_context: Rc::new(context), ..self.clone() }
    }

    /// The snapshots that writes through this handle preserve.
    pub fn snap_context(&self) -> &SnapContext {
        &self.snap_context
    }

    pub(crate) fn read_snap(&self) -> SnapId {
        self.read_snap
    }

    /// Reads see the state at that snapshot.
    #[must_use]
    pub fn at_snap(&self, snap: SnapId) -> Pool {
        Pool { read_snap: snap, ..self.clone() }
    }

    /// Operations fail after that long; `None` waits for ever.
    #[must_use]
    pub fn with_timeout(&self, timeout: Option<Duration>) -> Pool {
        Pool { timeout, ..self.clone() }
    }

    /// For a cluster that is not trusted: reading a whole omap, or an image's snapshots or object
    /// numbers, fails with `TooLarge` once that takes more memory than this. 0 is no limit.
    #[must_use]
    pub fn with_listing_limit(&self, bytes: u32) -> Pool {
        Pool { listing_bytes_max: bytes, ..self.clone() }
    }

    pub(crate) fn check_listed(&self, bytes: usize) -> Result<()> {
        let max = self.listing_bytes_max as usize;
        if max == 0 || bytes <= max {
            return Ok(());
        }
        let text = format!(
            "a listing in pool '{}' exceeds {max} bytes: remove labels, snapshots or namespaces",
            self.name
        );
        Err(OpError::new(ErrorCode::TooLarge, text))
    }

    /// Adds a page of an omap to the `bytes` of its listing, and checks those.
    pub(crate) fn count_listed(&self, bytes: &mut usize, page: &[(Bytes, Bytes)]) -> Result<()> {
        *bytes += size_of_val(page) + page.iter().map(|it| it.0.len() + it.1.len()).sum::<usize>();
        self.check_listed(*bytes)
    }

    /// Operations only go out while the lease holds, and fail with `Fenced` once it is lost.
    #[must_use]
    pub fn under_lease(&self, lease: &crate::Lease) -> Pool {
        Pool { lease: Some(lease.id()), ..self.clone() }
    }

    /// A handle of one object, with this handle's namespace, snapshots, timeout and lease. Nothing
    /// is sent, and the name is checked only when it is used.
    pub fn object(&self, name: impl Into<String>) -> Object {
        Object { pool: self.clone(), name: name.into(), sources: Vec::new() }
    }

    /// A new self-managed snapshot of this namespace: nothing is preserved until writers have it in
    /// their context.
    pub async fn create_snap(&self) -> Result<SnapId> {
        let (pool, namespace) = (self.name.to_string(), self.namespace.to_string());
        let snap = self.cluster.ask(&SnapCreate { pool, namespace }).await?;
        Ok(SnapId(snap.snapid))
    }

    /// Removes a self-managed snapshot; the OSDs trim what only it needed.
    pub async fn remove_snap(&self, snap: SnapId) -> Result<()> {
        let (pool, namespace) = (self.name.to_string(), self.namespace.to_string());
        self.cluster.ask(&SnapRm { pool, namespace, snapid: snap.0 }).await
    }
}

/// One object of a pool, whether it exists or not.
#[derive(Clone, Debug)]
pub struct Object {
    pool: Pool,
    name: String,
    /// What it is as long as it does not exist, the nearest ancestor first.
    sources: Vec<Source>,
}

impl Object {
    /// The handle of the pool that the object was named through, with its settings.
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// The object's name within its namespace.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// As long as it does not exist, it is what the first of these is that does.
    #[must_use]
    pub fn inheriting(self, sources: Vec<Source>) -> Object {
        Object { sources, ..self }
    }

    /// Its id at the head, if the name is legal.
    pub fn id(&self) -> Result<ObjectId> {
        ObjectId::new(self.pool.id, &self.pool.namespace, &self.name)
            .map_err(|error| OpError::new(ErrorCode::InvalidArgument, error.to_string()))
    }

    /// Runs several operations as one.
    pub async fn run(&self, request: ObjectRequest) -> Result<Response> {
        // Nothing of the request is kept in the future, which it would be moved with; unless the
        // object may want to know of more snapshots.
        let is_long = self.pool.snap_context.snaps.len() > SNAPS_SENT;
        let again = is_long.then(|| Box::new(request.clone()));
        let answered = self.answered(self.start(request, SNAPS_SENT)?).await;
        match (answered, again) {
            (Err(error), Some(request)) if error.code == ErrorCode::SnapsWanted => {
                self.answered(self.start(*request, usize::MAX)?).await
            }
            (answered, _) => answered,
        }
    }

    /// Like [`Object::run`]. If one operation fails the request, `failed` receives its number.
    pub async fn run_locating_failure(
        &self,
        request: ObjectRequest,
        failed: &mut Option<usize>,
    ) -> Result<Response> {
        let reply = self.start(request, usize::MAX)?.await?;
        if let Reply::Operation { reply, .. } = &reply {
            let mut results = reply.results.iter().skip(usize::from(!self.sources.is_empty()));
            *failed = results.position(|result| result.code != ErrorCode::Ok as i32);
        }
        self.response(reply)
    }

    async fn answered(&self, call: CallFuture) -> Result<Response> {
        self.response(call.await?)
    }

    fn response(&self, reply: Reply) -> Result<Response> {
        let Reply::Operation { mut reply, data, .. } = reply else {
            return Err(crate::cluster::mixed_up());
        };
        if !self.sources.is_empty() && !reply.results.is_empty() {
            reply.results.remove(0);
        }
        match ErrorCode::from_raw(reply.code) {
            ErrorCode::Ok => Ok(Response::new(reply, &data)),
            code => Err(OpError::new(code, reply.message)),
        }
    }

    fn start(&self, mut request: ObjectRequest, snaps_max: usize) -> Result<CallFuture> {
        if !self.sources.is_empty() {
            let inherit = ObjectOpKind::Inherit(Inherit { sources: self.sources.clone() });
            request.ops.insert(0, inherit.into());
        }
        let mutates =
            request.ops.iter().filter_map(|op| op.kind.as_ref()).any(ObjectOpKind::is_mutation);
        let mut kinds = request.ops.iter().filter_map(|op| op.kind.as_ref());
        let mut object = match self.id() {
            Err(error) if kinds.all(ObjectOpKind::takes_legacy_name) => {
                ObjectId::stored(self.pool.id, &self.pool.namespace, &self.name).or(Err(error))?
            }
            id => id?,
        };
        object.snap = self.pool.read_snap;
        let context = &self.pool.snap_context;
        let op = OsdOp {
            ops: request.ops,
            snap_seq: if mutates { context.seq } else { 0 },
            snaps: if mutates {
                context.snaps.iter().take(snaps_max).copied().collect()
            } else {
                Vec::new()
            },
            snaps_after: if mutates {
                context.snaps.get(snaps_max).copied().unwrap_or(0)
            } else {
                0
            },
            rollbacks: context.rollbacks.clone(),
            ..OsdOp::default()
        };
        let data = match request.data.len() {
            1 => request.data.into_iter().next().unwrap_or_default(),
            _ => Data::concat(&request.data),
        };
        Ok(self.pool.cluster.operate(object, op, data, self.pool.timeout, self.pool.lease))
    }

    pub(crate) async fn one(&self, kind: ObjectOpKind) -> Result<Response> {
        self.run(ObjectRequest::new().op(kind)).await
    }

    /// Up to `length` bytes from `offset` on; fewer at the object's end.
    pub async fn read(&self, offset: u64, length: u64) -> Result<Bytes> {
        Ok(self.run(ObjectRequest::new().read(offset, length)).await?.data(0))
    }

    /// Writes at a byte offset, making or growing the object as needed.
    pub async fn write(&self, offset: u64, bytes: impl Into<Bytes>) -> Result<()> {
        self.run(ObjectRequest::new().write(offset, bytes)).await.map(drop)
    }

    /// Replaces all of the object's data, making the object if needed.
    pub async fn write_full(&self, bytes: impl Into<Bytes>) -> Result<()> {
        self.run(ObjectRequest::new().write_full(bytes)).await.map(drop)
    }

    /// Adds bytes at the object's end, making the object if needed.
    pub async fn append(&self, bytes: impl Into<Bytes>) -> Result<()> {
        self.run(ObjectRequest::new().append(bytes)).await.map(drop)
    }

    /// Sets the object's size in bytes: what lies beyond goes, and what is added reads as zeroes.
    /// It does not make the object.
    pub async fn truncate(&self, size: u64) -> Result<()> {
        self.run(ObjectRequest::new().truncate(size)).await.map(drop)
    }

    /// Makes a range of bytes read as zeroes. It neither makes nor grows the object.
    pub async fn zero(&self, offset: u64, length: u64) -> Result<()> {
        self.run(ObjectRequest::new().zero(offset, length)).await.map(drop)
    }

    /// Makes the object, empty, if there is none. With `exclusive`, one that exists is
    /// `AlreadyExists`.
    pub async fn create(&self, exclusive: bool) -> Result<()> {
        self.run(ObjectRequest::new().create(exclusive)).await.map(drop)
    }

    /// Removes the object with its xattrs and omap; `NotFound` if there is none.
    pub async fn remove(&self) -> Result<()> {
        self.run(ObjectRequest::new().remove()).await.map(drop)
    }

    /// Makes it what it counts as: what it inherits, or was rolled back to. `NotFound` if that is
    /// nothing.
    pub async fn settle(&self) -> Result<()> {
        self.one(ObjectOpKind::Settle(Empty {})).await.map(drop)
    }

    /// The object's size, time of last change and version; `NotFound` if there is none.
    pub async fn stat(&self) -> Result<StatReply> {
        self.run(ObjectRequest::new().stat()).await?.stat(0)
    }

    /// Writes `new` at `offset` if `expected` is there, else fails with `Canceled`.
    pub async fn compare_and_write(
        &self,
        offset: u64,
        expected: impl Into<Bytes>,
        new: impl Into<Bytes>,
    ) -> Result<()> {
        self.run(ObjectRequest::new().compare(offset, expected).write(offset, new)).await.map(drop)
    }

    /// The value of one xattr; `NotFound` if it is not there, or the object is not.
    pub async fn get_xattr(&self, name: impl AsRef<[u8]>) -> Result<Bytes> {
        Ok(self.run(ObjectRequest::new().get_xattr(name)).await?.data(0))
    }

    /// All xattrs of the object, as (name, value).
    pub async fn xattrs(&self) -> Result<Vec<(Bytes, Bytes)>> {
        Ok(self.run(ObjectRequest::new().get_xattrs()).await?.pairs(0)?.0)
    }

    /// Sets or replaces one xattr, making the object if needed.
    pub async fn set_xattr(&self, name: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Result<()> {
        self.run(ObjectRequest::new().set_xattr(name, value)).await.map(drop)
    }

    /// Removes one xattr, if it is there; `NotFound` only if the object is not.
    pub async fn remove_xattr(&self, name: impl AsRef<[u8]>) -> Result<()> {
        self.run(ObjectRequest::new().remove_xattr(name)).await.map(drop)
    }

    /// The omap's pairs for these keys; keys that do not exist are left out.
    pub async fn omap_get<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        Ok(self.run(ObjectRequest::new().omap_get(keys)).await?.pairs(0)?.0)
    }

    /// One page of pairs, and whether more follow.
    pub async fn omap_page(
        &self,
        after: impl AsRef<[u8]>,
        prefix: impl AsRef<[u8]>,
        entries_max: u32,
    ) -> Result<(Vec<(Bytes, Bytes)>, bool)> {
        self.run(ObjectRequest::new().omap_list(after, prefix, entries_max)).await?.pairs(0)
    }

    /// All pairs with a prefix, page by page.
    pub async fn omap(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<(Bytes, Bytes)>> {
        let mut all: Vec<(Bytes, Bytes)> = Vec::new();
        let mut bytes = 0;
        loop {
            let after = all.last().map(|(key, _)| key.clone()).unwrap_or_default();
            let (page, more) = self.omap_page(after, prefix.as_ref(), 0).await?;
            self.pool.count_listed(&mut bytes, &page)?;
            let empty = page.is_empty();
            all.extend(page);
            if !more || empty {
                return Ok(all);
            }
        }
    }

    /// Sets or replaces pairs of the omap, all or none, making the object if needed.
    pub async fn omap_set<K: AsRef<[u8]>, V: Into<Bytes>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<()> {
        self.run(ObjectRequest::new().omap_set(pairs)).await.map(drop)
    }

    /// Removes keys from the omap, all or none.
    pub async fn omap_remove<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<()> {
        self.run(ObjectRequest::new().omap_remove(keys)).await.map(drop)
    }

    /// Removes all keys of the omap; data and xattrs stay.
    pub async fn omap_clear(&self) -> Result<()> {
        self.run(ObjectRequest::new().omap_clear()).await.map(drop)
    }

    /// Allocated parts of a range, as (offset, length).
    pub async fn extents(&self, offset: u64, length: u64) -> Result<Vec<(u64, u64)>> {
        self.run(ObjectRequest::new().map_extents(offset, length)).await?.extents(0)
    }

    /// The object's clones with the snapshots that each serves, and whether its head exists.
    pub async fn list_snaps(&self) -> Result<SnapList> {
        self.run(ObjectRequest::new().list_snaps()).await?.snaps(0)
    }

    /// Tells all watchers, and waits until they have answered or the timeout has passed.
    pub async fn notify(
        &self,
        payload: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<NotifyReply> {
        let timeout_ms = timeout.as_millis() as u64;
        let kind = ObjectOpKind::Notify(Notify { payload: payload.into(), timeout_ms });
        let response = self.one(kind).await?;
        NotifyReply::decode(response.answer(0)).map_err(crate::request::undecodable)
    }
}
