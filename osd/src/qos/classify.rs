//! Whose a request is, and how large. Its object's name decides, so a client cannot pose as another
//! tenant and still reach its own data.

use nacre_store::ObjectStore;
use nacre_types::{EntityName, Instant, ObjectId, SnapId, fnv1a64};
use nacre_wire::op::{ObjectOpKind, OsdOp};
use nacre_wire::transaction::DATA_BYTES_MAX;
use prost::Message as _;

/// The group of a bucket is this and 32 digits. Its index objects begin with that.
const BUCKET_PREFIX: &str = "b-";
const BUCKET_GROUP_BYTES: usize = 34;
/// A message up to this size carries no data worth counting.
const SMALL_BYTES: u64 = 1024;

pub(crate) struct Request<'a> {
    pub entity: &'a EntityName,
    pub object: &'a ObjectId,
    pub message: &'a OsdOp,
    pub payload_bytes: u64,
    pub received: Instant,
    pub store: &'a dyn ObjectStore,
}

pub(super) fn scope_id(pool: u32, namespace: &str, group: &str) -> u64 {
    (fnv1a64(namespace.as_bytes()).rotate_left(21) ^ fnv1a64(group.as_bytes()))
        .wrapping_add(pool.into())
}

impl Request<'_> {
    fn kinds(&self) -> impl DoubleEndedIterator<Item = &ObjectOpKind> {
        self.message.ops.iter().filter_map(|op| op.kind.as_ref())
    }

    /// Leases must not expire under a limit, and a metadata server works for all tenants at once.
    pub fn is_exempt(&self) -> bool {
        use ObjectOpKind::{
            AssertLocked, BreakLock, GetLock, Lock, Notify, NotifyAck, Unlock, Watch,
        };
        let is_lease = |kind: &ObjectOpKind| {
            matches!(
                kind,
                Lock(_)
                    | Unlock(_)
                    | BreakLock(_)
                    | GetLock(_)
                    | AssertLocked(_)
                    | Watch(_)
                    | Notify(_)
                    | NotifyAck(_)
            )
        };
        let is_confirmation = || match &self.message.ops[..] {
            [read, assertion] => {
                matches!(&read.kind, Some(ObjectOpKind::OmapGet(it)) if it.keys == ["header"])
                    && matches!(assertion.kind, Some(AssertLocked(_)))
            }
            _ => false,
        };
        matches!(self.entity, EntityName::Mds(_))
            || is_confirmation()
            || (self.message.list.is_none() && self.kinds().all(is_lease))
    }

    /// The image, subvolume or bucket, or else nothing. Buckets share their blobs, so the gateway
    /// names the bucket, by ending the request with a comparison of an xattr that does not exist.
    pub(super) fn group(&self) -> &str {
        if let Some(series) = self.object.series() {
            return series;
        }

        let label = match self.kinds().next_back() {
            Some(ObjectOpKind::CompareXattr(compared)) => str::from_utf8(&compared.key).ok(),
            _ => None,
        };
        let mut names = [self.object.name.as_str()].into_iter().chain(label);
        let bucket: Option<&str> = names.find(|name| name.starts_with(BUCKET_PREFIX));
        bucket.and_then(|name| name.get(..BUCKET_GROUP_BYTES)).unwrap_or_default()
    }

    /// The namespaces and groups whose limits apply, widest first. Inheriting from another group's
    /// present data is a way to read it.
    pub(super) fn scopes(&self) -> Vec<(&str, &str)> {
        let listed = self.message.list.as_ref().and_then(|list| list.namespace.as_deref());
        let sources = self.kinds().flat_map(|kind| match kind {
            ObjectOpKind::Inherit(inherit) => &inherit.sources[..],
            _ => &[],
        });
        let heads =
            sources.filter(|it| SnapId(it.snap).is_head()).map(|it| (&*it.namespace, &*it.series));
        let all = heads.chain([(listed.unwrap_or(&self.object.namespace), self.group())]);

        // Each group is also in its namespace, and in the pool, whose scope has two empty names.
        let mut scopes = Vec::from_iter(all.flat_map(|own| [("", ""), (own.0, ""), own]));
        scopes.sort_unstable();
        scopes.dedup();
        scopes
    }

    /// With whom it takes turns. Bookkeeping, such as an image's header or the list of buckets, has
    /// no tenant: it would pass for a quiet neighbour of the data that it belongs to.
    pub(super) fn tenant(&self) -> Option<u64> {
        let group = self.group();
        let has_data = self.payload_bytes > 0 || self.nominal_bytes() > 0;
        let scope = scope_id(self.object.pool.0, &self.object.namespace, group);
        match group {
            // Plain objects belong to no image or bucket, so each entity is a tenant.
            "" => has_data.then(|| scope ^ self.entity.tag()),
            _ => (has_data || !self.object.name.starts_with("header.")).then_some(scope),
        }
    }

    fn read_bytes(&self, object_bytes: u64) -> u64 {
        let length = |kind: &ObjectOpKind| match kind {
            ObjectOpKind::Read(read) => read.length.min(object_bytes.saturating_sub(read.offset)),
            _ => 0,
        };
        self.kinds().map(length).fold(0, u64::saturating_add).min(DATA_BYTES_MAX as u64)
    }

    /// What it writes and asks to read. Unlike [`Request::bytes`], it needs no look at the store.
    pub fn nominal_bytes(&self) -> u64 {
        self.payload_bytes + self.read_bytes(u64::MAX)
    }

    /// What it writes and reads. Programs ask for more than a plain object has, to get all of it.
    pub(super) fn bytes(&self) -> u64 {
        let is_plain = self.object.series().is_none()
            && self.object.snap.is_head()
            && self.message.rollbacks.is_empty();
        let info = (is_plain && self.payload_bytes == 0).then(|| self.store.stat(self.object));
        let size = info.and_then(Result::ok).map_or(u64::MAX, |info| info.map_or(0, |it| it.size));

        // Omap values and xattrs travel in the message, not in the payload.
        let inline: usize = self.message.ops.iter().map(|op| op.encoded_len()).sum();
        self.payload_bytes + self.read_bytes(size) + counted(inline as u64)
    }
}

/// How much of a message's body counts as data.
pub(super) fn counted(bytes: u64) -> u64 {
    if bytes > SMALL_BYTES { bytes } else { 0 }
}
