//! Who sends a request, and whether he may do what it asks for. The bucket's policy is asked first;
//! where it says nothing, ownership and ACLs decide.

mod action;
mod comparison;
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
use crate::policy::{Policy, Verdict};
use crate::prefetch::Prefetch;
use crate::settings::{self, POLICY};
use crate::target::Target;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use nacre_bucket::{Bucket, Extra, Right};
use nacre_index::{Condition, Field, Object};
use question::Question;
use s3s::{S3Result, s3_error};
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;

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
    /// What policies see as headers, but the request says in its body or said when its upload began.
    implied: RefCell<Vec<Field>>,
    /// Policies that were asked, by their text; `None`: it cannot be read.
    policies: RefCell<Vec<(String, Option<Rc<Policy>>)>>,
    key_policies: OnceCell<Vec<Option<Policy>>>,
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
        if bucket.record.setting(POLICY).is_some_and(|policy| policy.starts_with('@')) {
            let policy = match self.store.document(&bucket.record, POLICY).await {
                // The reference does not parse, so it denies all but the owner's repair.
                Err(nacre_bucket::Error::Gone(_)) => return Ok(bucket),
                result => result.map_err(to_s3)?,
            };
            bucket.record.set(POLICY, policy.as_deref().map(String::from));
        }
        Ok(bucket)
    }
}

fn denied(action: Action, by: &str) -> s3s::S3Error {
    s3_error!(AccessDenied, "{} is not allowed by {by}", action.name())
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
            implied: RefCell::default(),
            policies: RefCell::default(),
            key_policies: OnceCell::new(),
        }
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

    /// The same, where an ACL with `right` allows it.
    fn check_with(&self, bucket: &Bucket, deed: Deed<'_>, right: Option<Right>) -> S3Result<()> {
        self.check_key(&bucket.name, deed)?;
        match self.is_granted(bucket, deed, right) {
            true => Ok(()),
            false => Err(denied(deed.action, "the bucket's policy and ACLs")),
        }
    }

    /// Refuses what the policy of the access key or of the session does not allow.
    pub fn check_key(&self, bucket: &str, deed: Deed<'_>) -> S3Result<()> {
        match self.key_verdicts(bucket, deed).all(|verdict| verdict == Verdict::Allowed) {
            true => Ok(()),
            false => Err(denied(deed.action, "the policy of these credentials")),
        }
    }

    /// A session has no more rights than its key, so it needs no `Allow`. A `Deny` applies.
    pub fn check_assume_role(&self, role: &str) -> S3Result<()> {
        let question = Question::assume_role(self, role);
        let permits = |text: &str| {
            Policy::parse_of_key(text)
                .is_ok_and(|policy| policy.judge(&question) != Verdict::Denied)
        };
        match self.identity.policies.iter().all(|text| permits(text)) {
            true => Ok(()),
            false => Err(s3_error!(AccessDenied, "sts:AssumeRole is denied by the key's policy")),
        }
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
            } else if self
                .key_verdicts(&bucket.name, deed)
                .chain([self.verdict(bucket, deed)])
                .any(|verdict| verdict == Verdict::Denied)
            {
                return Err(denied(action, "a policy"));
            }
        }
        Ok(())
    }

    /// Whom the bucket's ACL lets write may also give a new object an ACL and tags.
    pub fn check_for_new_object(&self, bucket: &Bucket, deed: Deed<'_>) -> S3Result<()> {
        self.check_with(bucket, deed, (!deed.action.is_of_lock()).then_some(Right::Write))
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

    fn key_verdicts(&self, bucket: &str, deed: Deed<'_>) -> impl Iterator<Item = Verdict> {
        let parse =
            || self.identity.policies.iter().map(|text| Policy::parse_of_key(text).ok()).collect();
        let judge = move |policy: &Policy| policy.judge(&Question::new(self, bucket, deed));
        self.key_policies
            .get_or_init(parse)
            .iter()
            .map(move |policy| policy.as_ref().map_or(Verdict::Denied, judge))
    }

    /// What the bucket's policy says.
    fn verdict(&self, bucket: &Bucket, deed: Deed<'_>) -> Verdict {
        let record = &bucket.record;
        let Some(policy) = record.setting(POLICY) else { return Verdict::Silent };
        // What cannot be read may deny anything.
        let Some(policy) = self.policy(policy) else { return Verdict::Denied };
        let is_restricted = || {
            settings::public_access(record).restrict_public_buckets == Some(true)
                && policy.is_public()
        };
        match policy.judge(&Question::new(self, &bucket.name, deed)) {
            Verdict::Allowed if self.name() != record.owner && is_restricted() => Verdict::Silent,
            verdict => verdict,
        }
    }

    /// Whether the sender may do that. A policy's denial wins over everything, except that a
    /// bucket's owner always gets at the policy itself.
    pub fn may(&self, bucket: &Bucket, deed: Deed<'_>) -> bool {
        self.check(bucket, deed).is_ok()
    }

    fn is_granted(&self, bucket: &Bucket, deed: Deed<'_>, right: Option<Right>) -> bool {
        let (record, user) = (&bucket.record, self.identity.user.as_deref());
        let is = |owner: &str| user == Some(owner);
        match self.verdict(bucket, deed) {
            Verdict::Denied => return is(&record.owner) && deed.action.is_of_policy(),
            // Whoever could replace the policy could remove its denials.
            Verdict::Allowed => return is(&record.owner) || !deed.action.is_of_policy(),
            Verdict::Silent => {}
        }
        let has_acls = !settings::is_owner_enforced(record);
        let (owner, acl) = match deed.object.filter(|_| has_acls && !deed.action.is_of_lock()) {
            Some(object) => (&object.owner, Extra::of(object).acl),
            None => (&record.owner, record.acl.clone()),
        };
        let groups_count = settings::public_access(record).ignore_public_acls != Some(true);
        match right {
            _ if is(owner) => true,
            None => is(&record.owner),
            Some(right) => has_acls && acl.is_some_and(|acl| acl.allows(user, right, groups_count)),
        }
    }
}
