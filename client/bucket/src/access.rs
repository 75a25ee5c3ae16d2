//! Lists of who gets at a bucket or an object beside its owner, as S3 has them. The owner himself
//! needs no grant.

use bytes::Bytes;
use prost::Message;

/// What a grant allows. Of a bucket, to read is to list it, and to write is to change what is in
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Right {
    None = 0,
    Read = 1,
    Write = 2,
    ReadAcl = 3,
    WriteAcl = 4,
    Full = 5,
}

/// Whom a grant is for: one account, or one of the groups of S3.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Group {
    /// None: the grant is for one account.
    One = 0,
    Everybody = 1,
    /// Whoever has an account.
    Known = 2,
}

/// One entry of an `Acl`: a right, given to an account or to a group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Grant {
    /// An account's name; empty for a group.
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(enumeration = "Group", tag = "2")]
    pub group: i32,
    #[prost(enumeration = "Right", tag = "3")]
    pub right: i32,
}

/// The access control list of a bucket or an object. An empty one allows only the owner.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Acl {
    #[prost(message, repeated, tag = "1")]
    pub grants: Vec<Grant>,
}

impl Grant {
    /// A grant for one account, by its name.
    pub fn to_user(user: &str, right: Right) -> Grant {
        Grant { user: user.into(), group: Group::One as i32, right: right as i32 }
    }

    /// A grant for all of a group. With `Group::One` it names no account, and allows nobody
    /// anything.
    pub fn to_group(group: Group, right: Right) -> Grant {
        Grant { user: String::new(), group: group as i32, right: right as i32 }
    }

    /// Whether the grant is for a group, not for one account.
    pub fn is_public(&self) -> bool {
        self.group != Group::One as i32
    }

    /// `user`: who asks, if that is known.
    fn allows(&self, user: Option<&str>, right: Right) -> bool {
        let is_for = match Group::try_from(self.group) {
            Ok(Group::One) => user.is_some_and(|user| !user.is_empty() && user == self.user),
            Ok(Group::Everybody) => true,
            Ok(Group::Known) => user.is_some(),
            Err(_) => false,
        };
        is_for && (self.right == right as i32 || self.right == Right::Full as i32)
    }
}

impl Acl {
    /// `public`: whether grants to groups count.
    pub fn allows(&self, user: Option<&str>, right: Right, public: bool) -> bool {
        let counts = |grant: &&Grant| public || !grant.is_public();
        self.grants.iter().filter(counts).any(|grant| grant.allows(user, right))
    }

    /// Whether any grant is for a group; that of all accounts counts as public, too.
    pub fn is_public(&self) -> bool {
        self.grants.iter().any(Grant::is_public)
    }
}

/// What [`nacre_index::Object::extra`] holds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Extra {
    /// Absent: it is its owner's alone.
    #[prost(message, optional, tag = "1")]
    pub acl: Option<Acl>,
}

impl Extra {
    /// One that does not decode allows nobody anything.
    pub fn of(object: &nacre_index::Object) -> Extra {
        Extra::decode(object.extra.clone()).unwrap_or_default()
    }

    /// The encoding that goes into the object's `extra`, which `of` reads back.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_for_those_they_name() {
        let grants = vec![
            Grant::to_user("bob", Right::Full),
            Grant::to_group(Group::Known, Right::Read),
            Grant::to_user("", Right::Write),
        ];
        let acl = Acl { grants };
        let allows = |user, right| acl.allows(user, right, true);
        assert!(allows(Some("bob"), Right::WriteAcl) && allows(Some("eve"), Right::Read));
        assert!(!allows(Some("eve"), Right::Write) && !allows(None, Right::Read));
        assert!(!allows(Some(""), Right::Write) && !allows(None, Right::Write));
        assert!(acl.is_public() && !acl.allows(Some("eve"), Right::Read, false));
        let all = Acl { grants: vec![Grant::to_group(Group::Everybody, Right::Read)] };
        assert!(all.allows(None, Right::Read, true) && !all.allows(None, Right::None, true));
    }
}
