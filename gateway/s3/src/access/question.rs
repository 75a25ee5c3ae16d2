//! The values that a request has for the condition keys of policies.

use super::{Action, Asker, Deed};
use crate::auth::Member;
use crate::describe::{stored, tags_of_header, text, value};
use crate::encryption::key_name;
use crate::policy::{ANONYMOUS_ID, Facts, KMS_KEY, arn_of};
use crate::preconditions::date_ms;
use crate::version::id;
use nacre_bucket::BucketRecord;
use nacre_index::{Field, NULL};
use nacre_openid::Claims;
use s3s::dto::CopySource;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// What conditions can test of a request to IAM or STS.
#[derive(Default)]
pub struct Context {
    /// By their keys in lower case.
    values: std::collections::BTreeMap<String, Vec<String>>,
    /// The other spelling of `iam:PolicyARN`.
    pub policy_alias: Option<String>,
    /// The ARN of a token's provider, in the place of a session's, and the token.
    pub token: Option<([String; 2], std::rc::Rc<Claims>)>,
}

impl Context {
    pub fn add(&mut self, key: &str, value: &str) {
        self.values.entry(key.to_lowercase()).or_default().push(value.into());
    }

    pub fn add_request_tag(&mut self, key: &str, value: &str) {
        self.add("aws:TagKeys", key);
        self.add(&format!("aws:RequestTag/{key}"), value);
    }

    pub fn add_resource_tags(&mut self, tags: &nacre_iam::Tags) {
        for (key, value) in tags {
            self.add(&format!("aws:ResourceTag/{key}"), value);
            self.add(&format!("iam:ResourceTag/{key}"), value);
        }
    }

    /// The token, and the name of the claim that a condition key means. Keys ignore case.
    fn claim(&self, key: &str) -> Option<(&Claims, String)> {
        let ([_, provider], claims) = self.token.as_ref()?;
        let after = |prefix: &str| {
            let (start, rest) = key.split_at_checked(prefix.len())?;
            rest.strip_prefix(':').filter(|_| start.eq_ignore_ascii_case(prefix))
        };
        let name = after(provider.split_once('/')?.1).or_else(|| after("jwt"))?;
        let other = claims.0.keys().find(|own| own.eq_ignore_ascii_case(name));
        Some((claims, other.filter(|_| !claims.0.contains_key(name)).map_or(name, |it| it).into()))
    }

    fn values(&self, key: &str) -> Option<Vec<String>> {
        self.values.get(&key.to_lowercase()).cloned().or_else(|| {
            let (claims, name) = self.claim(key)?;
            Some(match &*name {
                "aud" => claims.audiences(),
                "app_id" | "oaud" => claims.values("aud"),
                name => claims.values(name),
            })
        })
    }
}

/// What a policy may ask about a deed.
pub struct Question<'a> {
    asker: &'a Asker,
    deed: Deed<'a>,
    action: &'a str,
    resource: String,
    alias: Option<String>,
    record: Option<&'a BucketRecord>,
    context: Option<&'a Context>,
    /// The policy is of another account than the sender.
    is_foreign: bool,
}

impl<'a> Question<'a> {
    pub fn new(
        asker: &'a Asker,
        bucket: &str,
        record: Option<&'a BucketRecord>,
        deed: Deed<'a>,
    ) -> Question<'a> {
        let resource = match deed.key {
            key if key.is_empty() || deed.action == Action::ListBucket => {
                format!("arn:aws:s3:::{bucket}")
            }
            key => format!("arn:aws:s3:::{bucket}/{key}"),
        };
        Question {
            asker,
            deed,
            action: deed.action.name(),
            resource,
            alias: None,
            record,
            context: None,
            is_foreign: false,
        }
    }

    /// About an action of IAM or STS on a resource of `account`.
    pub fn about(
        asker: &'a Asker,
        action: &'a str,
        [account, arn]: [&str; 2],
        context: &'a Context,
    ) -> Question<'a> {
        let alias =
            arn.strip_prefix("arn:aws:iam:::").map(|rest| format!("arn:aws:iam::{account}:{rest}"));
        Question {
            action,
            resource: arn.into(),
            alias,
            context: Some(context),
            ..Question::new(asker, "", None, asker.deed())
        }
    }

    pub fn asked_by(self, account: &str) -> Question<'a> {
        Question { is_foreign: self.asker.name() != account, ..self }
    }

    /// An account chooses its users' names and tags, so other accounts' policies see only the account.
    fn member(&self) -> Option<&Member> {
        self.asker.identity.member.as_deref().filter(|_| !self.is_foreign)
    }

    /// Whether the policy could mean one of its own account's users by the name of the sender's account.
    fn is_shadowed(&self, account: &str) -> bool {
        let has = |names: &str| names.split(' ').any(|name| name.eq_ignore_ascii_case(account));
        self.is_foreign
            && self.record.is_none_or(|record| record.setting(super::USER_NAMES).is_some_and(has))
    }

    fn bucket_tags(&self) -> Vec<Field> {
        let tagging: Option<s3s::dto::Tagging> =
            self.record.and_then(|record| crate::settings::read(record, crate::settings::TAGS));
        tagging.as_ref().map(crate::requests::settings::tag_fields).unwrap_or_default()
    }

    /// An empty header has no effect on a request, so it must not satisfy a policy either.
    fn header(&self, name: &str) -> Option<String> {
        let implied = stored(&self.asker.implied.borrow(), name).map(|value| text(value));
        implied.or_else(|| value(&self.asker.headers, name)).filter(|value| !value.is_empty())
    }

    /// The source of a copy, decoded by the parser that the copy itself uses.
    fn copy_source(&self, with_version: bool) -> Option<String> {
        let source = CopySource::parse(&self.header("x-amz-copy-source")?).ok()?;
        let CopySource::Bucket { bucket, key, version_id } = source else { return None };
        Some(match version_id.filter(|id| with_version && !id.is_empty()) {
            Some(id) => format!("{bucket}/{key}?versionId={id}"),
            None => format!("{bucket}/{key}"),
        })
    }

    /// The ETag of a key in `DeleteObjects`, as `If-Match` would have it.
    fn listed_etag(&self) -> Option<String> {
        let etag = text(self.deed.condition?.if_match.first()?);
        Some(if etag == "*" { etag } else { format!("\"{etag}\"") })
    }

    fn remaining_retention_days(&self) -> Option<u64> {
        let until_ms = date_ms(&self.header(crate::lock::UNTIL)?)?;
        Some(until_ms.saturating_sub(self.asker.now_ms).div_ceil(86_400_000))
    }

    /// Tags that the request brings.
    fn brought(&self) -> Vec<Field> {
        match self.deed.tags {
            Some(tags) => tags.to_vec(),
            None if self.asker.operation.action != Action::PutObject => Vec::new(),
            None => {
                let header = self.header("x-amz-tagging").unwrap_or_default();
                tags_of_header(&header).unwrap_or_default()
            }
        }
    }

    /// The tags that condition keys of this kind name.
    fn tags(&self, kind: &str) -> Vec<Field> {
        match kind.to_ascii_lowercase().as_str() {
            "s3:existingobjecttag" => self.deed.object.map_or(Vec::new(), |of| of.tags.clone()),
            "s3:requestobjecttag" => self.brought(),
            "aws:requesttag" => self.brought(),
            "aws:resourcetag" => self.bucket_tags(),
            "s3:resourcetag" => {
                self.deed.object.map_or_else(|| self.bucket_tags(), |of| of.tags.clone())
            }
            _ => Vec::new(),
        }
    }

    fn time(&self) -> Option<OffsetDateTime> {
        OffsetDateTime::from_unix_timestamp(i64::try_from(self.asker.now_ms / 1000).ok()?).ok()
    }
}

fn tag(tags: &[Field], name: &str) -> Option<String> {
    stored(tags, name).map(|value| text(value))
}

impl Facts for Question<'_> {
    fn user(&self) -> Option<&str> {
        self.asker.identity.user.as_deref()
    }

    fn arns(&self) -> &[String] {
        match self.context.and_then(|context| context.token.as_ref()) {
            Some((arns, _)) => arns,
            None => self.asker.identity.member.as_ref().map_or(&[], |member| &member.arns),
        }
    }

    fn id(&self) -> Option<&str> {
        self.asker.identity.member.as_ref().map(|member| &*member.id)
    }

    fn resource_alias(&self) -> Option<&str> {
        self.alias.as_deref()
    }

    fn action(&self) -> &str {
        self.action
    }

    fn resource(&self) -> &str {
        &self.resource
    }

    fn aliases(&self, key: &str) -> Vec<String> {
        let key = key.to_lowercase();
        if let Some((claims, name)) = self.context.and_then(|context| context.claim(&key)) {
            return claims.unverified(&name);
        } else if let Some((kind, name)) = key.split_once('/') {
            let tags = self.tags(kind).into_iter();
            let named = tags.filter(|tag| text(&tag.name).to_lowercase() == name);
            return named.map(|tag| text(&tag.value)).collect();
        }
        match (key.as_str(), self.user()) {
            ("aws:principalarn", Some(user)) => {
                let of_account = [
                    arn_of(user),
                    format!("arn:aws:iam::{user}:root"),
                    format!("arn:aws:iam::{user}:user/{user}"),
                ];
                let own = self.asker.identity.member.iter().map(|member| member.long_arn.clone());
                own.chain(of_account.into_iter().filter(|_| self.member().is_none())).collect()
            }
            ("aws:username", Some(user)) if self.is_shadowed(user) => vec![user.into()],
            ("iam:policyarn", _) => {
                self.context.iter().flat_map(|it| it.policy_alias.clone()).collect()
            }
            ("jwt:email", _) => self.values(crate::auth::UNVERIFIED_EMAIL),
            ("s3:x-amz-copy-source", _) => self.copy_source(false).into_iter().collect(),
            _ => Vec::new(),
        }
    }

    fn values(&self, key: &str) -> Vec<String> {
        let of_member = || self.member()?.facts.get(&key.to_lowercase()).cloned();
        if let Some(values) = self.context.and_then(|it| it.values(key)).or_else(of_member) {
            return values;
        }
        let identity = &self.asker.identity;
        if let Some((kind, name)) = key.split_once('/') {
            return tag(&self.tags(kind), name).into_iter().collect();
        }
        let key = key.to_ascii_lowercase();
        let value = match key.as_str() {
            "aws:userid" | "aws:principalaccount" => {
                Some(self.user().unwrap_or(ANONYMOUS_ID).into())
            }
            "aws:username" => self.user().filter(|user| !self.is_shadowed(user)).map(String::from),
            "aws:principalarn" => {
                self.user().map(|user| self.arns().first().cloned().unwrap_or_else(|| arn_of(user)))
            }
            "aws:principaltype" => Some(
                self.user()
                    .map_or("Anonymous", |_| ["Account", "User", "AssumedRole"][self.arns().len()])
                    .into(),
            ),
            "aws:principalisawsservice" | "aws:viaawsservice" => {
                self.user().map(|_| "false".into())
            }
            "aws:resourceaccount" | "s3:resourceaccount" => {
                let of_arn = nacre_iam::account_in(self.resource_alias().unwrap_or(&self.resource))
                    .map(|(account, _)| account);
                self.record
                    .map(|record| &*record.owner)
                    .or(of_arn)
                    .or(self.user())
                    .map(String::from)
            }
            "s3:tlsversion" => self.asker.exchange.facts.borrow().tls_version.map(String::from),
            "s3:signatureage" => self
                .user()
                .map(|_| self.asker.now_ms.saturating_sub(identity.signed_ms).to_string()),
            "aws:tagkeys" => {
                return self.values("s3:requestobjecttagkeys");
            }
            "aws:securetransport" => Some(self.asker.origin.is_secure.to_string()),
            "s3:signatureversion" => self.asker.identity.scheme.map(|(version, _)| version.into()),
            "s3:authtype" => self.asker.identity.scheme.map(|(_, kind)| kind.into()),
            "s3:objectcreationoperation" => Some(self.asker.operation.creates_object().to_string()),
            "s3:object-lock-remaining-retention-days" => {
                self.remaining_retention_days().map(|days| days.to_string())
            }
            "aws:sourceip" => {
                self.asker.origin.address.map(|address| address.to_canonical().to_string())
            }
            "aws:referer" => self.header("referer"),
            "aws:useragent" => self.header("user-agent"),
            "aws:currenttime" => self.time().and_then(|time| time.format(&Rfc3339).ok()),
            "aws:epochtime" => self.time().map(|time| time.unix_timestamp().to_string()),
            "s3:if-match" => self.header("if-match").or_else(|| self.listed_etag()),
            // Only `*` keeps a write from replacing an object.
            "s3:if-none-match" => self.header("if-none-match").filter(|tags| tags == "*"),
            "s3:versionid" => self.deed.version.map(|order| id(order, order == NULL)),
            // Whoever asks for a key that is not there learns what a listing of it would say.
            "s3:prefix" if self.deed.action == Action::ListBucket && !self.deed.key.is_empty() => {
                Some(self.deed.key.into())
            }
            // Of listings.
            "s3:prefix" | "s3:delimiter" | "s3:max-keys" if !self.deed.key.is_empty() => None,
            "s3:prefix" | "s3:delimiter" | "s3:max-keys" => {
                self.asker.target.value(&key[3..]).map(String::from)
            }
            "s3:requestobjecttagkeys" => {
                return self.brought().iter().map(|tag| text(&tag.name)).collect();
            }
            KMS_KEY => self.header(&KMS_KEY[3..]).map(|id| key_name(&id).into()),
            "s3:x-amz-copy-source" => self.copy_source(true),
            key => match key.strip_prefix("s3:") {
                Some(name) if name.starts_with("object-lock") => {
                    self.header(&format!("x-amz-{name}"))
                }
                Some(name) => self.header(name),
                None => None,
            },
        };
        value.into_iter().collect()
    }
}
