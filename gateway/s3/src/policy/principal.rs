//! Whom a statement is about.

use super::{Facts, Kind, Parsed, known, strings};
use serde_json::Value;

#[derive(PartialEq, Eq, Debug)]
pub enum Principal {
    Everybody,
    /// An account, with all its users and roles.
    Account(String),
    /// A user, role, session or OpenID provider. A stored policy also has the user's or role's ID.
    Arn(String, Option<String>),
}

/// How closely a statement names the sender.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The account decides which of its users and roles get the right.
    Account,
    Member,
    Session,
}

/// The value of `aws:PrincipalArn` for an account.
pub fn arn_of(user: &str) -> String {
    format!("arn:aws:iam:::user/{user}")
}

pub fn principals(value: &Value, kind: Kind) -> Parsed<Vec<Principal>> {
    let mut all = Vec::new();
    match value {
        Value::String(name) if name == "*" => all.push(Principal::Everybody),
        Value::Object(object) => {
            known(
                object,
                &["AWS", if kind == Kind::Trust { "Federated" } else { "CanonicalUser" }],
            )?;
            for (field, names) in object {
                for name in strings(names)? {
                    all.push(if field == "Federated" {
                        provider(&name)
                    } else {
                        principal(&name)
                    }?);
                }
            }
        }
        _ => return Err("Principal must be \"*\" or {\"AWS\": ACCOUNTS}".into()),
    }
    if all.is_empty() { Err("each Statement requires a Principal".into()) } else { Ok(all) }
}

fn member(name: &str, kinds: &[&str]) -> Option<Principal> {
    let (account, resource) = nacre_iam::account_in(name).filter(|_| !name.contains(['*', '?']))?;
    kinds
        .contains(&resource.split_once('/')?.0)
        .then(|| Principal::Arn(nacre_iam::arn(account, resource), None))
}

fn provider(name: &str) -> Parsed<Principal> {
    member(name, &["oidc-provider"]).ok_or_else(|| {
        format!("invalid principal '{name}': use arn:aws:iam::ACCOUNT:oidc-provider/ISSUER")
    })
}

fn principal(name: &str) -> Parsed<Principal> {
    // A denial for somebody whom there cannot be here would do nothing.
    let account = |name: &str| {
        (!name.is_empty() && !name.contains([':', '/', '*', '?']))
            .then(|| Principal::Account(name.into()))
    };
    let found = match name.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':')) {
        None if name == "*" => Some(Principal::Everybody),
        Some((name, "root")) => account(name),
        Some(("", rest)) if rest.starts_with("user/") => account(&rest[5..]),
        _ => member(name, &["user", "role", "assumed-role"]).or_else(|| account(name)),
    };
    found.ok_or_else(|| {
        format!("invalid principal '{name}': use an account's name, or the ARN of a user or role")
    })
}

impl Principal {
    pub fn reach(&self, facts: &dyn Facts, allows: bool) -> Option<Reach> {
        match self {
            Principal::Everybody => Some(Reach::Member),
            Principal::Account(name) => (facts.user() == Some(name)).then_some(Reach::Account),
            Principal::Arn(arn, id) => {
                let is_same = id.as_deref().map(|id| facts.id() == Some(id));
                match facts.arns().iter().position(|own| own == arn) {
                    // A denial also applies to a later user of the name.
                    Some(at) if is_same != Some(false) || !allows => {
                        Some([Reach::Member, Reach::Session][at])
                    }
                    None if is_same == Some(true) && arn.starts_with("arn:aws:iam:") => {
                        Some(Reach::Member)
                    }
                    _ => None,
                }
            }
        }
    }
}
