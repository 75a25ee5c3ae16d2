//! POSIX ACLs, in the format of Linux's `system.posix_acl_*` extended attributes (see acl(5)).
//!
//! The metadata server stores and inherits them. Each client enforces them.

use bytes::{Buf as _, BufMut as _, Bytes};

/// The attribute with the ACL that decides who may use an inode.
pub const ACCESS: &[u8] = b"system.posix_acl_access";
/// The attribute with the ACL that a directory's new entries inherit.
pub const DEFAULT: &[u8] = b"system.posix_acl_default";
/// A flag of a request that sets [`ACCESS`]: the caller may not keep the setgid bit.
pub const CLEAR_SETGID: u32 = 4;
/// A flag of an attribute in a reply: it is an ACL, and no inert attribute of an earlier release.
pub const ENFORCED: u32 = 8;
/// The largest ACL that FUSE can read: 511 entries.
pub const BYTES_MAX: usize = 4096;

const VERSION: u32 = 2;
const ENTRY_BYTES: usize = 8;
const NO_ID: u32 = u32::MAX;
const OWNER: u16 = 0x01;
const NAMED_USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const NAMED_GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
const RWX: u32 = 0o777;
/// Where a creation mode carries the bits that the umask removed. Older servers ignore them.
const MASKED_SHIFT: u32 = 16;

/// Whether an extended attribute is one of the two ACLs.
pub fn is_acl(name: &[u8]) -> bool {
    name == ACCESS || name == DEFAULT
}

/// The [mode of a new inode](super::NewNode::mode), to which the umask applies unless its
/// directory has a default ACL.
pub fn creation_mode(mode: u32, umask: u32) -> u32 {
    mode & !umask | (mode & umask & RWX) << MASKED_SHIFT
}

/// An ACL with a valid sequence of entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acl(Vec<Entry>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Entry {
    tag: u16,
    permissions: u16,
    id: u32,
}

fn is_named(tag: u16) -> bool {
    matches!(tag, NAMED_USER | NAMED_GROUP)
}

impl Acl {
    /// Reads an attribute's value. `None` for one that Linux rejects.
    pub fn decode(mut bytes: &[u8]) -> Option<Acl> {
        if bytes.try_get_u32_le().ok()? != VERSION || !bytes.len().is_multiple_of(ENTRY_BYTES) {
            return None;
        }
        let (mut entries, mut tags, mut last) = (Vec::new(), 0, 0);
        while !bytes.is_empty() {
            let (tag, permissions) = (bytes.get_u16_le(), bytes.get_u16_le());
            let stored_id = bytes.get_u32_le();
            let id = if is_named(tag) { stored_id } else { NO_ID };
            let follows = if is_named(tag) { tag >= last && id != NO_ID } else { tag > last };
            if !tag.is_power_of_two() || tag > OTHER || permissions > 7 || !follows {
                return None;
            }
            (tags, last) = (tags | tag, tag);
            entries.push(Entry { tag, permissions, id });
        }
        let mask = if tags & (NAMED_USER | NAMED_GROUP) == 0 { 0 } else { MASK };
        let required = OWNER | OWNING_GROUP | OTHER | mask;
        (tags & required == required).then_some(Acl(entries))
    }

    /// The attribute's value.
    pub fn encode(&self) -> Bytes {
        let mut bytes = VERSION.to_le_bytes().to_vec();
        for entry in &self.0 {
            bytes.put_u16_le(entry.tag);
            bytes.put_u16_le(entry.permissions);
            bytes.put_u32_le(entry.id);
        }
        bytes.into()
    }

    /// Whether it says more than a mode can.
    pub fn is_extended(&self) -> bool {
        self.0.len() > 3
    }

    /// The nine permission bits of the mode that goes with it.
    pub fn permissions(&self) -> u32 {
        let bits = |entry: &Entry| Some(u32::from(entry.permissions) << self.shift(entry.tag)?);
        self.0.iter().filter_map(bits).sum()
    }

    /// The permission bits of an inode that inherits it, given its [`creation_mode`].
    pub fn inherited_permissions(&self, creation_mode: u32) -> u32 {
        self.permissions() & (creation_mode | creation_mode >> MASKED_SHIFT)
    }

    /// Whether it grants all `wanted` bits to a user who is not the owner. `group` is the inode's.
    pub fn grants(&self, wanted: u32, uid: u32, group: u32, is_in: &dyn Fn(u32) -> bool) -> bool {
        let suffices = |entry: &Entry| u32::from(entry.permissions) & wanted == wanted;
        let tagged = |tag| self.0.iter().filter(move |entry| entry.tag == tag);
        let named = tagged(NAMED_GROUP).filter(|entry| is_in(entry.id));
        let mut groups = tagged(OWNING_GROUP).filter(|_| is_in(group)).chain(named).peekable();
        let is_granted = match tagged(NAMED_USER).find(|entry| entry.id == uid) {
            Some(entry) => suffices(entry),
            None if groups.peek().is_some() => groups.any(suffices),
            None => return tagged(OTHER).any(suffices),
        };
        is_granted && tagged(MASK).all(suffices)
    }

    /// The ACL after a chmod(2).
    pub fn with_mode(&self, mode: u32) -> Acl {
        let changed = |entry: &Entry| match self.shift(entry.tag) {
            Some(shift) => Entry { permissions: (mode >> shift & 7) as u16, ..*entry },
            None => *entry,
        };
        Acl(self.0.iter().map(changed).collect())
    }

    /// Where a mode shows the entry with this tag.
    fn shift(&self, tag: u16) -> Option<u32> {
        match tag {
            OWNER => Some(6),
            MASK => Some(3),
            OWNING_GROUP if !self.is_extended() => Some(3),
            OTHER => Some(0),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(entries: &[(u16, u16)]) -> Option<Acl> {
        let entries = entries.iter().map(|&(tag, permissions)| Entry { tag, permissions, id: 5 });
        Acl::decode(&Acl(entries.collect()).encode())
    }

    #[test]
    fn the_mask_stands_for_the_group_bits() {
        let with =
            |mask| acl(&[(OWNER, 7), (NAMED_USER, 7), (OWNING_GROUP, 1), (MASK, mask), (OTHER, 0)]);
        let extended = with(6).unwrap();
        assert_eq!(extended.permissions(), 0o760);
        assert_eq!(Some(extended.with_mode(0o740)), with(4));
        assert_eq!(extended.inherited_permissions(creation_mode(0o100_666, 0o077)), 0o660);
        assert_eq!(acl(&[(OWNER, 7), (OWNING_GROUP, 1), (OTHER, 4)]).unwrap().permissions(), 0o714);
    }

    #[test]
    fn malformed_lists_are_rejected() {
        for tags in [
            &[OWNER, OTHER][..],
            &[OWNING_GROUP, OWNER, OTHER],
            &[OWNER, OWNER, OWNING_GROUP, OTHER],
            &[OWNER, NAMED_USER, OWNING_GROUP, OTHER],
            &[OWNER, 3, OWNING_GROUP, MASK, OTHER],
            &[OWNER, OWNING_GROUP, OTHER, 0x40],
        ] {
            assert_eq!(acl(&tags.iter().map(|&tag| (tag, 7)).collect::<Vec<_>>()), None);
        }
        assert_eq!(acl(&[(OWNER, 8), (OWNING_GROUP, 0), (OTHER, 0)]), None);
        let whole = acl(&[(OWNER, 7), (OWNING_GROUP, 0), (OTHER, 0)]).unwrap().encode();
        assert!((0..whole.len()).all(|length| Acl::decode(&whole[..length]).is_none()));
    }
}
