//! What is stored of an account, as one JSON document. So every change is atomic.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The account whose roles and providers have ARNs without an account, like those of Ceph's default
/// tenant.
const DEFAULT_ACCOUNT: &str = "default";

/// It ends the text of a stored policy, before what the gateway adds. JSON cannot contain it.
pub const PIN: char = '\0';

/// The most that an encoded directory may have.
pub const DOCUMENT_BYTES_MAX: usize = 2 << 20;

pub type Tags = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Kind {
    #[default]
    User,
    Group,
    Role,
    Policy,
}

/// A user, group, role or managed policy.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Entity {
    pub kind: Kind,
    /// It survives a rename, and is never used again.
    pub id: String,
    pub name: String,
    pub path: String,
    pub created_ms: u64,
    pub description: String,
    pub tags: Tags,
    /// Inline policies by name.
    pub inline: BTreeMap<String, String>,
    /// The IDs of attached policies, and of a user's groups.
    pub links: Vec<String>,
    /// A role's trust policy, and its longest session.
    pub trust: String,
    pub session_seconds: u64,
    /// A policy's versions, each with the time of its creation.
    pub versions: BTreeMap<u32, (u64, String)>,
    pub default_version: u32,
    pub last_version: u32,
}

/// What an access key has beyond its record.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Key {
    /// The ID of its user. Without one, it is the account's own.
    pub user: Option<String>,
    pub created_ms: u64,
    pub label: String,
    pub expires_ms: Option<u64>,
    pub is_inactive: bool,
}

/// An OpenID provider that the account's roles can trust.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Provider {
    pub url: String,
    pub created_ms: u64,
    pub client_ids: Vec<String>,
    pub thumbprints: Vec<String>,
    pub tags: Tags,
}

#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Directory {
    /// By ID.
    pub entities: BTreeMap<String, Entity>,
    pub keys: BTreeMap<String, Key>,
    /// By [`issuer_name`].
    pub providers: BTreeMap<String, Provider>,
    pub has_had_roles: bool,
    pub buckets_max: Option<usize>,
}

/// An issuer's URL as ARNs and condition keys have it.
pub fn issuer_name(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

/// The ARN of a resource such as `role/NAME`. That of a policy has no account, because Terraform
/// accepts only numbers there, and no other account can use it.
pub fn arn(account: &str, resource: &str) -> String {
    match resource.split('/').next().unwrap_or_default() {
        "policy" => format!("arn:aws:iam:::{resource}"),
        "role" | "oidc-provider" if account == DEFAULT_ACCOUNT => {
            format!("arn:aws:iam:::{resource}")
        }
        "assumed-role" if account == DEFAULT_ACCOUNT => format!("arn:aws:sts:::{resource}"),
        "assumed-role" => format!("arn:aws:sts::{account}:{resource}"),
        _ => format!("arn:aws:iam::{account}:{resource}"),
    }
}

/// The account and the resource in an ARN of IAM or STS.
pub fn account_in(arn: &str) -> Option<(&str, &str)> {
    let is_session =
        |rest: &&str| rest.split(':').nth(1).is_some_and(|it| it.starts_with("assumed-role/"));
    let rest = arn
        .strip_prefix("arn:aws:iam::")
        .or(arn.strip_prefix("arn:aws:sts::").filter(is_session))?;
    let (account, resource) = rest.split_once(':').filter(|(account, _)| account.len() <= 64)?;
    Some((if account.is_empty() { DEFAULT_ACCOUNT } else { account }, resource))
}

/// The managed policies that every account can attach. Their IDs are their ARNs.
pub(crate) fn built_in() -> impl Iterator<Item = &'static Entity> {
    static ALL: std::sync::LazyLock<[Entity; 5]> = std::sync::LazyLock::new(|| {
        let all: [(&str, &[&str]); 5] = [
            ("AdministratorAccess", &["*"]),
            ("AmazonS3FullAccess", &["s3:*"]),
            ("AmazonS3ReadOnlyAccess", &["s3:Get*", "s3:List*"]),
            ("IAMFullAccess", &["iam:*"]),
            ("IAMReadOnlyAccess", &["iam:Get*", "iam:List*"]),
        ];
        all.map(|(name, actions)| {
            let statement =
                serde_json::json!({"Effect": "Allow", "Action": actions, "Resource": "*"});
            let text = serde_json::json!({"Version": "2012-10-17", "Statement": [statement]});
            Entity {
                kind: Kind::Policy,
                id: format!("arn:aws:iam::aws:policy/{name}"),
                name: name.into(),
                path: "/".into(),
                versions: [(1, (0, text.to_string()))].into(),
                default_version: 1,
                ..Entity::default()
            }
        })
    });
    ALL.iter()
}

impl Kind {
    pub fn word(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

impl Entity {
    pub fn arn(&self, account: &str) -> String {
        match self.id.starts_with("arn:") {
            true => self.id.clone(),
            false => arn(account, &format!("{}{}{}", self.kind.word(), self.path, self.name)),
        }
    }

    /// The text of a managed policy.
    pub fn document(&self) -> &str {
        self.versions.get(&self.default_version).map_or("", |(_, text)| text)
    }
}

impl Directory {
    pub fn decode(bytes: &[u8]) -> serde_json::Result<Directory> {
        if bytes.is_empty() { Ok(Directory::default()) } else { serde_json::from_slice(bytes) }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("its keys are strings and numbers")
    }

    pub fn all(&self, kind: Kind) -> impl Iterator<Item = &Entity> {
        self.entities.values().filter(move |entity| entity.kind == kind)
    }

    /// Names do not differ by case alone.
    pub fn named(&self, kind: Kind, name: &str) -> Option<&Entity> {
        self.all(kind).find(|entity| entity.name.eq_ignore_ascii_case(name))
    }

    pub fn by_id(&self, id: &str) -> Option<&Entity> {
        self.entities.get(id).or_else(|| built_in().find(|policy| policy.id == id))
    }

    /// The entity with this ARN, which may also spell out the account that [`arn`] omits.
    pub fn by_arn(&self, account: &str, kind: Kind, given: &str) -> Option<&Entity> {
        let own = account_in(given).filter(|(named, _)| *named == account);
        let wanted = own.map_or(given.into(), |(_, resource)| arn(account, resource));
        let found = built_in().find(|policy| policy.id == given && kind == Kind::Policy);
        found.or_else(|| {
            self.named(kind, given.rsplit('/').next()?).filter(|it| it.arn(account) == wanted)
        })
    }

    pub fn linked<'a>(
        &'a self,
        entity: &'a Entity,
        kind: Kind,
    ) -> impl Iterator<Item = &'a Entity> {
        entity.links.iter().filter_map(|id| self.by_id(id)).filter(move |it| it.kind == kind)
    }

    /// The inline and attached policies of a user, group or role, each with a name for messages.
    pub fn policies<'a>(&'a self, holder: &'a Entity) -> Vec<(String, &'a str)> {
        let named = |name| format!("policy '{name}' of {} '{}'", holder.kind.word(), holder.name);
        let inline = holder.inline.iter().map(|(name, text)| (named(name), text.as_str()));
        let attached = self.linked(holder, Kind::Policy).map(|it| (named(&it.name), it.document()));
        inline.chain(attached).collect()
    }
}
