//! Who sends a request, and whether he may do what it asks for. `access/decision.rs` has the rules.

mod action;
mod comparison;
mod decision;
pub mod explain;
mod question;

pub use action::Action;

use crate::auth::Identity;
use crate::describe::{key, value, wanted};
use crate::error::to_s3;
use crate::exchange::Exchange;
use crate::gateway::Inner;
use crate::memory::Charge;
use crate::operations::{HEADER_RIGHTS, Operation};
use crate::origin::Origin;
use crate::payload::Payload;
use crate::policy::{Steps, Verdict};
use crate::prefetch::Prefetch;
use crate::settings::{POLICY, TAGS};
use crate::target::Target;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use nacre_bucket::{Bucket, Right};
use nacre_index::{Condition, Field, Object};
pub use question::{Context, Question};
use s3s::{S3Result, s3_error};
use std::cell::RefCell;
use std::rc::Rc;

/// A setting that exists only in memory: the names of the owner's users, separated by spaces.
const USER_NAMES: &str = "user-names";

/// A request without its input, and what its handler adds to the reply.
pub struct Asker {
    pub identity: Identity,
    pub operation: &'static Operation,
    pub target: Target,
    pub headers: HeaderMap,
    /// The request's XML or JSON, once it has been read.
    pub document: Bytes,
    pub origin: Origin,
    pub exchange: Rc<Exchange>,
    pub now_ms: u64,
    /// The account's memory.
    pub charge: Charge,
    pub prefetch: Prefetch,
    pub reply_headers: RefCell<HeaderMap>,
    /// Replaces the XML that s3s writes.
    pub reply_xml: RefCell<Option<Bytes>>,
    /// More elements for each object of a listing.
    pub listed_metadata: RefCell<Vec<String>>,
    /// What policies see as headers, but the request says in its body or said when its upload began.
    implied: RefCell<Vec<Field>>,
    /// What the sender's own policies may cost, and what those of buckets and roles may.
    steps: [Steps; 2],
    /// Collects the reasons of decisions, for `nacre explain`.
    trace: Option<RefCell<Vec<String>>>,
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
    /// The condition on this key. `DeleteObjects` has one for each, in place of headers.
    pub condition: Option<&'a Condition>,
}

impl From<Action> for Deed<'_> {
    fn from(action: Action) -> Self {
        Deed { action, key: "", version: None, object: None, tags: None, condition: None }
    }
}

impl<'a> From<(Action, &'a str)> for Deed<'a> {
    fn from((action, key): (Action, &'a str)) -> Self {
        Deed { key, ..Deed::from(action) }
    }
}

impl Inner {
    /// The request's bucket, if the sender has the operation's right.
    pub async fn bucket(&self, asker: &Asker) -> S3Result<Bucket> {
        let bucket = self.unchecked_bucket(asker).await?;
        asker.check(&bucket, asker.deed())?;
        Ok(bucket)
    }

    /// The request's bucket, for a handler that checks the right itself.
    pub async fn unchecked_bucket(&self, asker: &Asker) -> S3Result<Bucket> {
        let expected = value(&asker.headers, "x-amz-expected-bucket-owner");
        let bucket = asker.prefetch.bucket(&self.store, &asker.target.bucket).await;
        let bucket = self.with_policy(bucket.map_err(to_s3)?, &expected).await?;
        asker.exchange.facts.borrow_mut().has_bucket = true;
        Ok(bucket)
    }

    /// A bucket of which it is yet to be asked who may do what. Its record holds its whole policy.
    pub async fn unasked(&self, name: &str, expected: &Option<String>) -> S3Result<Bucket> {
        self.with_policy(self.store.bucket(name).await.map_err(to_s3)?, expected).await
    }

    /// Checks a bucket's expected owner, and loads a policy that is stored outside its record.
    async fn with_policy(&self, mut bucket: Bucket, expected: &Option<String>) -> S3Result<Bucket> {
        if expected.as_ref().is_some_and(|expected| *expected != bucket.record.owner) {
            return Err(s3_error!(
                AccessDenied,
                "the bucket's owner is not the expected bucket owner"
            ));
        }
        // Conditions can test them.
        if bucket.record.setting(TAGS).is_some_and(|tags| tags.starts_with('@')) {
            match self.store.document(&bucket.record, TAGS).await {
                Err(nacre_bucket::Error::Gone(_)) => {}
                tags => bucket.record.set(TAGS, tags.map_err(to_s3)?.as_deref().map(String::from)),
            }
        }
        if bucket.record.setting(POLICY).is_some_and(|policy| policy.starts_with('@')) {
            let policy = match self.store.document(&bucket.record, POLICY).await {
                // The reference does not parse, so it denies all but the owner's repair.
                Err(nacre_bucket::Error::Gone(_)) => return Ok(bucket),
                result => result.map_err(to_s3)?,
            };
            bucket.record.set(POLICY, policy.as_deref().map(String::from));
        }
        if bucket
            .record
            .setting(POLICY)
            .is_some_and(|text| text.to_ascii_lowercase().contains("username"))
        {
            let loaded = self.directory(&bucket.record.owner).await?;
            let names = loaded.directory.all(nacre_iam::Kind::User).map(|user| &*user.name);
            bucket.record.set(USER_NAMES, Some(Vec::from_iter(names).join(" ")));
        }
        Ok(bucket)
    }
}

fn denied(action: &str, by: &str) -> s3s::S3Error {
    s3_error!(AccessDenied, "{action} is not allowed by {by}")
}

impl Asker {
    pub fn new(
        identity: Identity,
        operation: &'static Operation,
        target: Target,
        headers: HeaderMap,
        origin: Origin,
        exchange: Rc<Exchange>,
        charge: Charge,
    ) -> Asker {
        Asker {
            identity,
            operation,
            target,
            headers,
            document: Bytes::new(),
            origin,
            now_ms: exchange.now_ms,
            exchange,
            charge,
            prefetch: Prefetch::default(),
            reply_headers: RefCell::default(),
            reply_xml: RefCell::default(),
            listed_metadata: RefCell::default(),
            implied: RefCell::default(),
            steps: Default::default(),
            trace: None,
        }
    }

    pub fn renew_steps(&self) {
        self.steps.iter().for_each(Steps::renew);
    }

    /// Whose name stands on what he makes; empty for strangers.
    pub fn name(&self) -> &str {
        self.identity.user.as_deref().unwrap_or_default()
    }

    /// For what only somebody with an account can do.
    pub fn account(&self) -> S3Result<&str> {
        let user = self.identity.user.as_deref();
        user.ok_or_else(|| s3_error!(AccessDenied, "this operation requires a signed request"))
    }

    /// The URL of the request's object.
    pub fn location(&self) -> String {
        let scheme = if self.origin.is_secure { "https" } else { "http" };
        let Target { bucket, key, is_virtual_hosted, .. } = &self.target;
        let path = if *is_virtual_hosted { key.clone() } else { format!("{bucket}/{key}") };
        format!(
            "{scheme}://{}/{}",
            value(&self.headers, "host").unwrap_or_default(),
            crate::describe::escape(&path)
        )
    }

    pub fn payload(&self) -> Payload {
        self.exchange.payload.clone()
    }

    pub fn key(&self) -> S3Result<Bytes> {
        key(&self.target.key)
    }

    /// The version that the query names.
    pub fn version(&self) -> S3Result<Option<u64>> {
        wanted(self.target.value("versionId"))
    }

    /// The operation's action on the request's key.
    pub fn deed(&self) -> Deed<'_> {
        (self.operation.action, &*self.target.key).into()
    }

    /// Adds a header to a successful reply.
    pub fn reply(&self, name: &str, value: Option<impl AsRef<[u8]>>) {
        let value = value.and_then(|value| HeaderValue::from_bytes(value.as_ref()).ok());
        if let Some(value) = value
            && let Ok(name) = HeaderName::try_from(name)
        {
            self.reply_headers.borrow_mut().insert(name, value);
        }
    }

    /// Has policies judge the request as if it had this header.
    pub fn imply(&self, name: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.implied.borrow_mut().push(Field { name: name.into(), value: value.into() });
    }

    /// Refuses with `AccessDenied` what `may` does not allow.
    pub fn check(&self, bucket: &Bucket, deed: Deed<'_>) -> S3Result<()> {
        self.check_with(bucket, deed, deed.action.right())
    }

    /// Checks the rights that the headers of a new object need. An ACL that grants only to the sender
    /// and the bucket's owner (`is_private`) needs none, but a policy can deny it.
    pub fn check_headers(&self, bucket: &Bucket, is_private: bool) -> S3Result<()> {
        let is_sent = |name: &&str| match self.operation.continues_upload() {
            true => crate::describe::stored(&self.implied.borrow(), name)
                .is_some_and(|value| !value.is_empty()),
            false => self.headers.get(*name).is_some_and(|value| !value.is_empty()),
        };
        for (_, action) in HEADER_RIGHTS.into_iter().filter(|(names, _)| names.iter().any(is_sent))
        {
            let deed = Deed { action, ..self.deed() };
            if action != Action::PutObjectAcl || !is_private {
                self.check_for_new_object(bucket, deed)?;
            } else {
                let question = Question::new(self, &bucket.name, Some(&bucket.record), deed);
                self.own_rights(&question)?;
                if self.bucket_decision(bucket, deed).verdict == Verdict::Denied {
                    return Err(denied(action.name(), "a policy"));
                }
            }
        }
        Ok(())
    }

    /// Whom the bucket's ACL lets write may also give a new object an ACL and tags.
    pub fn check_for_new_object(&self, bucket: &Bucket, deed: Deed<'_>) -> S3Result<()> {
        self.check_with(bucket, deed, (!deed.action.is_of_lock()).then_some(Right::Write))
    }

    /// Whether the sender may do that. A policy's denial wins over everything, except that a
    /// bucket's owner always gets at the policy itself.
    pub fn may(&self, bucket: &Bucket, deed: Deed<'_>) -> bool {
        self.check(bucket, deed).is_ok()
    }
}
