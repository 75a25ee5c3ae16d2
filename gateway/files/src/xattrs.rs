//! Which extended attributes a mount supports.
//!
//! The kernel passes any name through. `cp -a`, `mv` and `sed -i` set a mode by writing
//! `system.posix_acl_access` and call chmod(2) only if that is refused, so storing a `system.*`
//! attribute without acting on it leaves files with wrong permissions.

use nacre_fuse::Answer;
use nacre_fuse::protocol::Errno;

/// The namespaces that only store a value, as on ext4.
const STORED_NAMESPACES: [&[u8]; 3] = [b"user.", b"trusted.", b"security."];

/// Whether programs may list, read and remove an attribute. Earlier releases stored any name, and
/// those outside `system.` stay readable.
pub fn is_visible(name: &[u8]) -> bool {
    !name.starts_with(b"system.")
}

/// `EOPNOTSUPP` unless the attribute [is visible](is_visible).
pub fn check_visible(name: &[u8]) -> Answer<()> {
    if is_visible(name) { Ok(()) } else { Err(Errno::OPNOTSUPP) }
}

/// `EOPNOTSUPP` for a namespace that would have no effect, `EINVAL` for a bare prefix.
pub fn check_settable(name: &[u8]) -> Answer<()> {
    match STORED_NAMESPACES.iter().find_map(|prefix| name.strip_prefix(*prefix)) {
        None => Err(Errno::OPNOTSUPP),
        Some([]) => Err(Errno::INVAL),
        Some(_) => Ok(()),
    }
}
