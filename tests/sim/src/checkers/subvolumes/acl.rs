//! The rules of acl(5), for ACLs with one named user.

use super::Node;
use bytes::Bytes;

const VERSION: u32 = 2;
const NAMED_UID: u32 = 1000;

/// An access ACL or a default ACL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acl {
    /// The owner, mask and other entries, which are the permission bits of the mode.
    pub mode: u32,
    pub named_user: u32,
    pub owning_group: u32,
}

impl Acl {
    /// The value of its extended attribute.
    pub fn encode(self) -> Bytes {
        let entries: [(u32, u32, u32); 5] = [
            (0x01, self.mode >> 6, u32::MAX),
            (0x02, self.named_user, NAMED_UID),
            (0x04, self.owning_group, u32::MAX),
            (0x10, self.mode >> 3, u32::MAX),
            (0x20, self.mode, u32::MAX),
        ];
        let words = entries.into_iter().flat_map(|(tag, bits, id)| [tag | ((bits & 7) << 16), id]);
        [VERSION].into_iter().chain(words).flat_map(u32::to_le_bytes).collect()
    }

    /// `None` for a value that [`encode`](Self::encode) cannot have returned.
    pub fn decode(value: &[u8]) -> Option<Acl> {
        let bits = |entry: usize| value.get(6 + 8 * entry).copied().map(u32::from);
        let mode = (bits(0)? << 6) | (bits(3)? << 3) | bits(4)?;
        let acl = Acl { mode, named_user: bits(1)?, owning_group: bits(2)? };
        (acl.encode() == value).then_some(acl)
    }
}

pub(super) fn inherit(default: Option<Acl>, mode: u32) -> Node {
    let mut node = Node { mode, ..Node::default() };
    set(&mut node, default.map(|acl| Acl { mode: acl.mode & mode, ..acl }));
    node.default_acl = default.filter(|_| node.is_directory());
    node
}

pub(super) fn set(node: &mut Node, acl: Option<Acl>) {
    node.acl = acl;
    if let Some(acl) = acl {
        chmod(node, acl.mode);
    }
}

pub(super) fn chmod(node: &mut Node, mode: u32) {
    node.mode = (node.mode & !0o777) | mode;
    node.acl = node.acl.map(|acl| Acl { mode, ..acl });
}
