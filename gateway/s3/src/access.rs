//! Who sends a request, and whether he may do what it asks for. The bucket's policy is asked first;
//! where it says nothing, ownership and ACLs decide.

mod action;

pub use action::Action;

use crate::describe::{tags_of_header, text, unescape};
use crate::gateway::Inner;
use crate::policy::{Facts, Policy, Verdict};
use crate::settings;
use crate::version::id;
use http::{HeaderMap, Uri};
use nacre_bucket::{Bucket, Extra};
use nacre_index::{Field, NULL, Object};
use s3s::{S3Request, S3Result, TrailingHeaders, s3_error};
use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Where a connection comes from: the server notes it with each request.
#[derive(Clone, Copy)]
pub struct Peer(pub IpAddr);

/// A request without its input.
pub struct Asker {
    /// The account whose key has signed it; `None` if nobody has.
    pub user: Option<String>,
    pub headers: HeaderMap,
    pub trailers: Option<TrailingHeaders>,
    uri: Uri,
    peer: Option<IpAddr>,
    pub now_ms: u64,
    /// Policies that were asked, by their text; `None`: it cannot be read.
    policies: RefCell<Vec<(String, Option<Rc<Policy>>)>>,
}

/// What somebody wants to do.
#[derive(Clone, Copy)]
pub struct Deed<'a> {
    pub action: Action,
    /// Empty if it is about the bucket.
    pub key: &'a str,
    /// The version that the request names.
    pub version: Option<u64>,
    /// The object as it is, if it is about one.
    pub object: Option<&'a Object>,
    /// That the object is to have.
    pub tags: Option<&'a [Field]>,
}

impl From<Action> for Deed<'_> {
    fn from(action: Action) -> Self {
        Deed { action, key: "", version: None, object: None, tags: None }
    }
}

impl<'a> From<(Action, &'a str)> for Deed<'a> {
    fn from((action, key): (Action, &'a str)) -> Self {
        Deed { key, ..Deed::from(action) }
    }
}

impl Inner {
    /// Tells a request's input from who sends it.
    pub async fn open<T>(&self, request: S3Request<T>) -> S3Result<(T, Asker)> {
        let user = match &request.credentials {
            Some(credentials) => Some(self.user(&credentials.access_key).await?),
            None => None,
        };
        let asker = Asker {
            user,
            headers: request.headers,
            trailers: request.trailing_headers,
            uri: request.uri,
            peer: request.extensions.get::<Peer>().map(|peer| peer.0),
            now_ms: self.store.pool().cluster().wall_ms(),
            policies: RefCell::default(),
        };
        Ok((request.input, asker))
    }

    /// A bucket, for whoever may do that with it. `expected`: whose he says it is.
    pub async fn bucket<'a>(
        &self,
        asker: &Asker,
        name: &str,
        expected: &Option<String>,
        deed: impl Into<Deed<'a>>,
    ) -> S3Result<Bucket> {
        let bucket = self.unasked(name, expected).await?;
        asker.check(&bucket, deed.into())?;
        Ok(bucket)
    }

    /// A bucket of which it is yet to be asked who may do what.
    pub async fn unasked(&self, name: &str, expected: &Option<String>) -> S3Result<Bucket> {
        let bucket = self.store.bucket(name).await.map_err(crate::error::to_s3)?;
        if expected.as_ref().is_some_and(|expected| *expected != bucket.record.owner) {
            return Err(s3_error!(
                AccessDenied,
                "the bucket's owner is not the expected bucket owner"
            ));
        }
        Ok(bucket)
    }
}

impl Asker {
    /// Whose name stands on what he makes; empty for strangers.
    pub fn name(&self) -> &str {
        self.user.as_deref().unwrap_or_default()
    }

    /// For what only somebody with an account can do.
    pub fn account(&self) -> S3Result<&str> {
        self.user
            .as_deref()
            .ok_or_else(|| s3_error!(AccessDenied, "this operation requires a signed request"))
    }

    /// Refuses with `AccessDenied` what `may` does not allow.
    pub fn check(&self, bucket: &Bucket, deed: Deed<'_>) -> S3Result<()> {
        match self.may(bucket, deed) {
            true => Ok(()),
            false => Err(s3_error!(
                AccessDenied,
                "the bucket's policy and ACLs do not allow this request"
            )),
        }
    }

    /// A policy, which is read once for each request.
    fn policy(&self, text: &str) -> Option<Rc<Policy>> {
        let mut policies = self.policies.borrow_mut();
        if let Some((_, policy)) = policies.iter().find(|(known, _)| known == text) {
            return policy.clone();
        }
        let policy = Policy::parse(text).ok().map(Rc::new);
        policies.push((text.into(), policy.clone()));
        policy
    }

    /// Whether the sender may do that. A policy's denial wins over everything, except that a
    /// bucket's owner always gets at the policy itself.
    pub fn may(&self, bucket: &Bucket, deed: Deed<'_>) -> bool {
        let record = &bucket.record;
        let is = |owner: &String| self.user.as_ref() == Some(owner);
        let public = settings::public_access(record);
        let denied = || is(&record.owner) && deed.action.is_of_policy();
        if let Some(policy) = record.setting(settings::POLICY) {
            // What cannot be read may deny anything.
            let Some(policy) = self.policy(policy) else { return denied() };
            let resource = match deed.key {
                key if key.is_empty() || deed.action == Action::ListBucket => {
                    format!("arn:aws:s3:::{}", bucket.name)
                }
                key => format!("arn:aws:s3:::{}/{key}", bucket.name),
            };
            let restricted = public.restrict_public_buckets == Some(true) && policy.is_public();
            match policy.judge(&Question { asker: self, deed, resource }) {
                Verdict::Denied => return denied(),
                Verdict::Allowed if is(&record.owner) || !restricted => return true,
                _ => {}
            }
        }
        let has_acls = !settings::is_owner_enforced(record);
        let (owner, acl) = match deed.object.filter(|_| has_acls && !deed.action.is_of_lock()) {
            Some(object) => (&object.owner, Extra::of(object).acl),
            None => (&record.owner, record.acl.clone()),
        };
        let groups_count = public.ignore_public_acls != Some(true);
        match deed.action.right() {
            _ if is(owner) => true,
            None => is(&record.owner),
            Some(right) => {
                let user = self.user.as_deref();
                has_acls && acl.is_some_and(|acl| acl.allows(user, right, groups_count))
            }
        }
    }
}

/// What a policy may ask about a deed.
struct Question<'a> {
    asker: &'a Asker,
    deed: Deed<'a>,
    resource: String,
}

impl Question<'_> {
    fn header(&self, name: &str) -> Option<String> {
        let value = self.asker.headers.get(name)?;
        Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    fn query(&self, wanted: &str) -> Option<String> {
        let pairs = self.asker.uri.query().unwrap_or_default().split('&');
        let mut found = pairs.filter_map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (unescape(name)? == wanted).then(|| unescape(value))?
        });
        found.next()
    }

    /// Tags that the request brings.
    fn brought(&self) -> Vec<Field> {
        match self.deed.tags {
            Some(tags) => tags.to_vec(),
            None if self.deed.action != Action::PutObject => Vec::new(),
            None => {
                let header = self.header("x-amz-tagging").unwrap_or_default();
                tags_of_header(&header).unwrap_or_default()
            }
        }
    }

    fn time(&self) -> Option<OffsetDateTime> {
        OffsetDateTime::from_unix_timestamp(i64::try_from(self.asker.now_ms / 1000).ok()?).ok()
    }
}

fn tag(tags: &[Field], name: &str) -> Option<String> {
    tags.iter().find(|tag| tag.name == name).map(|tag| text(&tag.value))
}

impl Facts for Question<'_> {
    fn user(&self) -> Option<&str> {
        self.asker.user.as_deref()
    }

    fn action(&self) -> &str {
        self.deed.action.name()
    }

    fn resource(&self) -> &str {
        &self.resource
    }

    fn values(&self, key: &str) -> Vec<String> {
        if let Some((kind, name)) = key.split_once('/') {
            let value = match kind.to_ascii_lowercase().as_str() {
                "s3:existingobjecttag" => tag(self.deed.object.map_or(&[], |of| &of.tags), name),
                "s3:requestobjecttag" => tag(&self.brought(), name),
                _ => None,
            };
            return value.into_iter().collect();
        }
        let key = key.to_ascii_lowercase();
        let value = match key.as_str() {
            "aws:username" => self.asker.user.clone(),
            "aws:sourceip" => self.asker.peer.map(|peer| peer.to_canonical().to_string()),
            "aws:referer" => self.header("referer"),
            "aws:useragent" => self.header("user-agent"),
            "aws:currenttime" => self.time().and_then(|time| time.format(&Rfc3339).ok()),
            "aws:epochtime" => self.time().map(|time| time.unix_timestamp().to_string()),
            "s3:versionid" => self.deed.version.map(|order| id(order, order == NULL)),
            // Whoever asks for a key that is not there learns what a listing of it would say.
            "s3:prefix" if self.deed.action == Action::ListBucket && !self.deed.key.is_empty() => {
                Some(self.deed.key.into())
            }
            // Of listings.
            "s3:prefix" | "s3:delimiter" | "s3:max-keys" if !self.deed.key.is_empty() => None,
            "s3:prefix" | "s3:delimiter" | "s3:max-keys" => self.query(&key[3..]),
            "s3:requestobjecttagkeys" => {
                return self.brought().iter().map(|tag| text(&tag.name)).collect();
            }
            "s3:x-amz-copy-source" => {
                let source = self.header("x-amz-copy-source").and_then(|source| unescape(&source));
                source.map(|source| source.trim_start_matches('/').into())
            }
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
