//! ACLs as requests bring them, and as answers show them: by name, as headers, or as XML.

use crate::access::Asker;
use crate::describe::value;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::settings;
use http::HeaderMap;
use nacre_bucket::{Acl, Bucket, Grant, Group, Right};
use s3s::dto::{
    AccessControlPolicy, Grant as Shown, Grantee, Grants, ObjectOwnership, Owner, Permission, Type,
};
use s3s::{S3Error, S3Result, s3_error};

const EVERYBODY: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const KNOWN: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";
/// As in S3.
const GRANTS_MAX: usize = 100;

/// By `x-amz-grant-NAME`, and as XML has them.
const RIGHTS: [(&str, &str, Right); 5] = [
    ("read", Permission::READ, Right::Read),
    ("write", Permission::WRITE, Right::Write),
    ("read-acp", Permission::READ_ACP, Right::ReadAcl),
    ("write-acp", Permission::WRITE_ACP, Right::WriteAcl),
    ("full-control", Permission::FULL_CONTROL, Right::Full),
];

/// The ACL of that name.
fn canned(name: &str, owner: &str, of_bucket: &str) -> S3Result<Acl> {
    let mut grants = vec![Grant::to_user(owner, Right::Full)];
    let groups: &[(Group, Right)] = match name {
        "private" => &[],
        "public-read" => &[(Group::Everybody, Right::Read)],
        "public-read-write" => &[(Group::Everybody, Right::Read), (Group::Everybody, Right::Write)],
        "authenticated-read" => &[(Group::Known, Right::Read)],
        "bucket-owner-read" | "bucket-owner-full-control" => {
            let right = if name.ends_with("read") { Right::Read } else { Right::Full };
            if owner != of_bucket {
                grants.push(Grant::to_user(of_bucket, right));
            }
            &[]
        }
        _ => return Err(s3_error!(InvalidArgument, "unknown canned ACL '{name}'")),
    };
    let groups = groups.iter().map(|(group, right)| Grant::to_group(*group, *right));
    Ok(Acl { grants: groups.chain(grants).collect() })
}

fn group(uri: &str) -> S3Result<Group> {
    match uri {
        EVERYBODY => Ok(Group::Everybody),
        KNOWN => Ok(Group::Known),
        _ => Err(s3_error!(InvalidArgument, "unknown grantee group '{uri}'")),
    }
}

fn by_mail() -> S3Error {
    s3_error!(
        UnresolvableGrantByEmailAddress,
        "grants by email address are not supported: use the account name as the ID"
    )
}

/// Whether an ACL grants only to the owners of an object and of its bucket.
pub fn is_private(acl: Option<&Acl>, owners: [&str; 2]) -> bool {
    let is_inside = |grant: &Grant| !grant.is_public() && owners.contains(&grant.user.as_str());
    acl.iter().flat_map(|acl| &acl.grants).all(is_inside)
}

impl Inner {
    async fn grant(&self, user: &str, right: Right) -> S3Result<Grant> {
        match self.store.has_user(user).await.map_err(to_s3)? {
            true => Ok(Grant::to_user(user, right)),
            false => Err(s3_error!(InvalidArgument, "the grantee account '{user}' does not exist")),
        }
    }

    /// The ACL that a request's headers ask for, if they ask for one.
    pub async fn asked_acl(
        &self,
        headers: &HeaderMap,
        owner: &str,
        of_bucket: &str,
    ) -> S3Result<Option<Acl>> {
        let mut grants = Vec::new();
        for (header, _, right) in RIGHTS {
            let Some(value) = headers.get(format!("x-amz-grant-{header}")) else { continue };
            let value = value.to_str().map_err(|_| {
                s3_error!(InvalidArgument, "an x-amz-grant header contains invalid characters")
            })?;
            for grantee in value.split(',').map(str::trim) {
                let (kind, who) = grantee.split_once('=').unwrap_or(("", grantee));
                let who = who.trim_matches('"');
                grants.push(match kind.to_ascii_lowercase().as_str() {
                    "id" => self.grant(who, right).await?,
                    "uri" => Grant::to_group(group(who)?, right),
                    "emailaddress" => return Err(by_mail()),
                    _ => {
                        return Err(s3_error!(
                            InvalidArgument,
                            "a grantee must be id=ACCOUNT or uri=GROUP"
                        ));
                    }
                });
            }
        }
        match value(headers, "x-amz-acl").as_deref() {
            Some(_) if !grants.is_empty() => Err(s3_error!(
                InvalidRequest,
                "a canned ACL cannot be combined with x-amz-grant headers"
            )),
            Some(name) => canned(name, owner, of_bucket).map(Some),
            None if grants.is_empty() => Ok(None),
            None => Ok(Some(Acl { grants })),
        }
    }

    /// An ACL from XML.
    pub async fn given_acl(&self, policy: AccessControlPolicy, owner: &str) -> S3Result<Acl> {
        let said = policy.owner.and_then(|owner| owner.id);
        if said.is_some_and(|said| said != owner) {
            return Err(s3_error!(AccessDenied, "the ACL's Owner must be the current owner"));
        }
        let given = policy.grants.unwrap_or_default();
        if given.len() > GRANTS_MAX {
            return Err(s3_error!(MalformedACLError, "an ACL has at most {GRANTS_MAX} grants"));
        }
        let mut grants = Vec::new();
        for Shown { grantee, permission } in given {
            let malformed = || {
                s3_error!(MalformedACLError, "each Grant requires a valid Grantee and Permission")
            };
            let (grantee, permission) = grantee.zip(permission).ok_or_else(malformed)?;
            let known = RIGHTS.iter().find(|(_, name, _)| *name == permission.as_str());
            let right = known.ok_or_else(malformed)?.2;
            grants.push(match grantee {
                Grantee { uri: Some(uri), .. } => Grant::to_group(group(&uri)?, right),
                Grantee { id: Some(id), .. } => self.grant(&id, right).await?,
                Grantee { email_address: Some(_), .. } => return Err(by_mail()),
                _ => return Err(malformed()),
            });
        }
        Ok(Acl { grants })
    }

    /// The owner and the ACL of a new object, if the sender has the rights that its headers need.
    pub async fn entitle(&self, asker: &Asker, bucket: &Bucket) -> S3Result<(String, Option<Acl>)> {
        let (record, headers) = (&bucket.record, &asker.headers);
        let (ownership, canned) = (settings::ownership(record), value(headers, "x-amz-acl"));
        let is_enforced = ownership.as_deref() == Some(ObjectOwnership::BUCKET_OWNER_ENFORCED);
        let is_preferred = ownership.as_deref() == Some(ObjectOwnership::BUCKET_OWNER_PREFERRED);
        let shares = canned.as_deref() == Some("bucket-owner-full-control");
        let owner =
            if is_enforced || is_preferred && shares { &record.owner } else { asker.name() };
        let acl = self.asked_acl(headers, owner, &record.owner).await?;
        asker.check_headers(bucket, is_private(acl.as_ref(), [owner, &record.owner]))?;
        if is_enforced {
            let is_own = canned.as_deref() == Some("private") && asker.name() == owner;
            return if acl.is_none() || shares || is_own {
                Ok((owner.into(), None))
            } else {
                Err(no_acls())
            };
        }
        check_public(bucket, &acl)?;
        Ok((owner.into(), acl))
    }
}

/// The error for a request that brings an ACL to a bucket with `BucketOwnerEnforced`.
pub fn no_acls() -> S3Error {
    s3_error!(
        AccessControlListNotSupported,
        "ACLs are disabled: the bucket's object ownership is BucketOwnerEnforced"
    )
}

/// Refuses an ACL that opens to all what the bucket keeps from them.
pub fn check_public(bucket: &Bucket, acl: &Option<Acl>) -> S3Result<()> {
    if acl.iter().flat_map(|acl| &acl.grants).any(|it| bucket.record.heir(&it.user) != it.user) {
        return Err(s3_error!(
            InvalidArgument,
            "an ACL cannot name the bucket's former owner: use its policy"
        ));
    }
    let blocked = settings::public_access(&bucket.record).block_public_acls == Some(true);
    match blocked && acl.as_ref().is_some_and(Acl::is_public) {
        true => {
            Err(s3_error!(AccessDenied, "the bucket's public access block forbids public ACLs"))
        }
        false => Ok(()),
    }
}

/// An account as answers name it.
pub fn owner(user: &str) -> Owner {
    let name = if user.is_empty() { "anonymous" } else { user };
    Owner { display_name: Some(name.into()), id: Some(name.into()) }
}

/// An ACL, or the one that there is where nobody has said anything.
pub fn or_private(acl: Option<Acl>, of: &str) -> Acl {
    acl.unwrap_or_else(|| Acl { grants: vec![Grant::to_user(of, Right::Full)] })
}

/// An ACL as answers show it: groups come first.
pub fn shown(acl: Option<Acl>, of: &str) -> Option<Grants> {
    let acl = or_private(acl, of);
    let show = |grant: &Grant| {
        let uri = match Group::try_from(grant.group).ok()? {
            Group::One => None,
            Group::Everybody => Some(EVERYBODY.into()),
            Group::Known => Some(KNOWN.into()),
        };
        let kind = if uri.is_some() { Type::GROUP } else { Type::CANONICAL_USER };
        let named = uri.is_none().then(|| owner(&grant.user));
        let Owner { display_name, id } = named.unwrap_or_default();
        let type_ = Type::from_static(kind);
        let (_, permission, _) = RIGHTS.iter().find(|(_, _, of)| *of as i32 == grant.right)?;
        Some(Shown {
            grantee: Some(Grantee { display_name, id, type_, email_address: None, uri }),
            permission: Some(Permission::from_static(permission)),
        })
    };
    let (groups, users): (Vec<&Grant>, Vec<&Grant>) =
        acl.grants.iter().partition(|grant| grant.is_public());
    Some(groups.into_iter().chain(users).filter_map(show).collect())
}
