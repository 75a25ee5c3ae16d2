//! Combines all policies that apply to a request, as AWS does.
//!
//! 1. A `Deny` in any of them wins.
//! 2. The policies of the key and of the session must each allow it.
//! 3. The account must have the right, from the bucket's policy, by ownership or from an ACL.
//! 4. A user or role also needs an `Allow` of its own, unless its account's bucket or role names it.

use super::{Asker, Deed, Question, denied};
use crate::policy::{Decision, Facts as _, Kind, Policy, Reach, Verdict};
use crate::settings::{self, POLICY};
use nacre_bucket::{Bucket, Right};
use s3s::S3Result;

const CREDENTIALS: &str = "the policy of these credentials";

/// What the sender's own policies allow, if none denies.
#[derive(Clone, Copy)]
pub struct Rights {
    by_key: bool,
    by_session: bool,
    by_identity: bool,
}

impl Rights {
    /// `reach` is how closely a policy of the sender's own account has granted it.
    fn require(self, action: &str, reach: Reach) -> S3Result<()> {
        if !self.by_key || !self.by_session && reach < Reach::Session {
            return Err(denied(action, CREDENTIALS));
        }
        match self.by_identity || reach >= Reach::Member {
            true => Ok(()),
            false => Err(denied(action, "any policy of this user or role")),
        }
    }
}

fn cause(name: &str, policy: Option<&Policy>, decision: Decision) -> String {
    match policy.zip(decision.statement) {
        Some((policy, at)) => format!("{} of {name}", policy.label(at)),
        None => format!("{name}, which is unreadable or too complex"),
    }
}

impl Asker {
    fn note(&self, line: &dyn Fn() -> String) {
        self.trace.iter().for_each(|trace| trace.borrow_mut().push(line()));
    }

    /// What cannot be read may deny anything.
    fn ask(
        &self,
        name: &str,
        policy: Option<&Policy>,
        kind: Kind,
        question: &Question<'_>,
    ) -> Decision {
        let steps = &self.steps[usize::from(kind != Kind::Identity)];
        let decision = policy.map_or(Decision::of(Verdict::Denied), |it| it.judge(question, steps));
        self.note(&|| match decision.verdict {
            Verdict::Allowed => format!("allowed by {}", cause(name, policy, decision)),
            Verdict::Denied => format!("denied by {}", cause(name, policy, decision)),
            Verdict::Silent => format!("no statement of {name} applies"),
        });
        decision
    }

    /// Fails if one of the sender's own policies denies it.
    pub fn own_rights(&self, question: &Question<'_>) -> S3Result<Rights> {
        let allows = |name: &str, policy: Option<&Policy>| {
            let decision = self.ask(name, policy, Kind::Identity, question);
            match decision.verdict {
                Verdict::Denied => Err(denied(question.action(), &cause(name, policy, decision))),
                verdict => Ok(verdict == Verdict::Allowed),
            }
        };
        let limit = |text: &Option<String>| match text {
            Some(text) => allows(CREDENTIALS, Policy::cached(text, Kind::Identity).as_deref()),
            None => Ok(true),
        };
        let identity = &self.identity;
        let mut by_identity = identity.member.is_none();
        for (name, policy) in
            identity.member.iter().flat_map(|it| &it.policies).flat_map(|it| it.iter())
        {
            by_identity |= allows(name, policy.as_deref())?;
        }
        Ok(Rights {
            by_key: limit(&identity.key_policy)?,
            by_session: limit(&identity.session_policy)?,
            by_identity,
        })
    }

    /// For an action on what has no policy of its own.
    pub fn check_own(&self, question: &Question<'_>) -> S3Result<()> {
        self.own_rights(question)?.require(question.action(), Reach::Account)
    }

    /// The same for a bucket that does not exist yet.
    pub fn check_key(&self, bucket: &str, deed: Deed<'_>) -> S3Result<()> {
        self.check_own(&Question::new(self, bucket, None, deed))
    }

    /// For an action on a role of `account`.
    pub fn check_trust(&self, account: &str, trust: &str, question: Question<'_>) -> S3Result<()> {
        let (rights, name) = (self.own_rights(&question)?, "the role's trust policy");
        let question = question.asked_by(account);
        let decision =
            self.ask(name, Policy::cached(trust, Kind::Trust).as_deref(), Kind::Trust, &question);
        // A token is trusted only by a statement that names its provider.
        if decision.verdict != Verdict::Allowed
            || self.identity.user.is_none() && decision.reach < Reach::Session
        {
            return Err(denied(question.action(), name));
        }
        rights.require(
            question.action(),
            if self.name() == account { decision.reach } else { Reach::Account },
        )
    }

    pub(super) fn bucket_decision(&self, bucket: &Bucket, deed: Deed<'_>) -> Decision {
        let record = &bucket.record;
        let Some(text) = record.setting(POLICY) else { return Decision::of(Verdict::Silent) };
        let policy = Policy::cached(text, Kind::Bucket);
        let question =
            Question::new(self, &bucket.name, Some(record), deed).asked_by(&record.owner);
        let decision = self.ask("the bucket's policy", policy.as_deref(), Kind::Bucket, &question);
        if decision.verdict == Verdict::Allowed
            && self.name() != record.owner
            && settings::public_access(record).restrict_public_buckets == Some(true)
            && policy.is_some_and(|policy| policy.is_public())
        {
            self.note(&|| {
                "RestrictPublicBuckets cancels that, because the policy is public".into()
            });
            return Decision::of(Verdict::Silent);
        }
        decision
    }

    /// Refuses a deed that nothing allows. An ACL allows it with `right`.
    pub(super) fn check_with(
        &self,
        bucket: &Bucket,
        deed: Deed<'_>,
        right: Option<Right>,
    ) -> S3Result<()> {
        let (is_owner, decision) = (
            self.identity.user.as_ref() == Some(&bucket.record.owner),
            self.bucket_decision(bucket, deed),
        );
        if self.identity.is_limited() {
            let rights =
                self.own_rights(&Question::new(self, &bucket.name, Some(&bucket.record), deed))?;
            let reach = if is_owner { decision.reach } else { Reach::Account };
            rights.require(deed.action.name(), reach)?;
        }
        let is_granted = match decision.verdict {
            Verdict::Denied => {
                is_owner && deed.action.is_of_policy() && self.identity.member.is_none()
            }
            // Whoever could replace the policy could remove its denials.
            Verdict::Allowed => is_owner || !deed.action.is_of_policy(),
            Verdict::Silent => {
                let ground = self.ground(bucket, deed, right);
                self.note(&|| {
                    ground
                        .unwrap_or("neither ownership nor an ACL gives the account this right")
                        .into()
                });
                ground.is_some()
            }
        };
        if is_granted {
            Ok(())
        } else {
            Err(denied(deed.action.name(), "the bucket's policy and ACLs"))
        }
    }

    /// Why the account has a right of which the bucket's policy says nothing.
    fn ground(
        &self,
        bucket: &Bucket,
        deed: Deed<'_>,
        right: Option<Right>,
    ) -> Option<&'static str> {
        let (record, user) = (&bucket.record, self.identity.user.as_deref());
        let has_acls = !settings::is_owner_enforced(record);
        let object = deed.object.filter(|_| has_acls && !deed.action.is_of_lock());
        let owner = object.map_or(&*record.owner, |object| record.heir(&object.owner));
        if user == Some(owner) || right.is_none() && user == Some(&record.owner) {
            return Some("the account is the owner");
        }
        let acl = object.map_or_else(|| record.acl.clone(), |object| record.acl_of(object))?;
        let groups_count = settings::public_access(record).ignore_public_acls != Some(true);
        (has_acls && acl.allows(user, right?, groups_count)).then_some("an ACL grants it")
    }
}
