//! The values that a request has for the condition keys of policies.

use super::{Action, Asker, Deed};
use crate::describe::{stored, tags_of_header, text, value};
use crate::encryption::key_name;
use crate::policy::{ANONYMOUS_ID, Facts, KMS_KEY, arn_of};
use crate::preconditions::date_ms;
use crate::version::id;
use nacre_index::{Field, NULL};
use s3s::dto::CopySource;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// What a policy may ask about a deed.
pub struct Question<'a> {
    asker: &'a Asker,
    deed: Deed<'a>,
    action: &'static str,
    resource: String,
}

impl<'a> Question<'a> {
    pub fn new(asker: &'a Asker, bucket: &str, deed: Deed<'a>) -> Question<'a> {
        let resource = match deed.key {
            key if key.is_empty() || deed.action == Action::ListBucket => {
                format!("arn:aws:s3:::{bucket}")
            }
            key => format!("arn:aws:s3:::{bucket}/{key}"),
        };
        Question { asker, deed, action: deed.action.name(), resource }
    }

    pub fn assume_role(asker: &'a Asker, role: &str) -> Question<'a> {
        Question { asker, deed: asker.deed(), action: "sts:AssumeRole", resource: role.into() }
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

    fn action(&self) -> &str {
        self.action
    }

    fn resource(&self) -> &str {
        &self.resource
    }

    fn aliases(&self, key: &str) -> Vec<String> {
        let key = key.to_lowercase();
        if let Some((kind, name)) = key.split_once('/') {
            let tags = self.tags(kind).into_iter();
            let named = tags.filter(|tag| text(&tag.name).to_lowercase() == name);
            return named.map(|tag| text(&tag.value)).collect();
        }
        match (key.as_str(), self.user()) {
            ("aws:principalarn", Some(user)) => {
                vec![
                    format!("arn:aws:iam::{user}:root"),
                    format!("arn:aws:iam::{user}:user/{user}"),
                ]
            }
            ("s3:x-amz-copy-source", _) => self.copy_source(false).into_iter().collect(),
            _ => Vec::new(),
        }
    }

    fn values(&self, key: &str) -> Vec<String> {
        if let Some((kind, name)) = key.split_once('/') {
            return tag(&self.tags(kind), name).into_iter().collect();
        }
        let key = key.to_ascii_lowercase();
        let value = match key.as_str() {
            "aws:userid" | "aws:principalaccount" => {
                Some(self.user().unwrap_or(ANONYMOUS_ID).into())
            }
            "aws:username" => self.user().map(String::from),
            "aws:principalarn" => self.user().map(arn_of),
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
