//! The Security Token Service.
//!
//! As in MinIO, `AssumeRole` also works without a role: the session then has its caller's rights,
//! limited by its `Policy`.

mod web_identity;

use crate::access::{Asker, Context, Question};
use crate::auth::{Identity, Loaded, RoleSession, Session};
use crate::error::{custom, internal, of_iam};
use crate::gateway::Inner;
use crate::seal::KeyPair;
use nacre_iam::{Entity, Error, Kind, Parameters, Tags};
use s3s::{S3Error, S3Result, s3_error};
use serde_json::{Value, json};

pub const ACTIONS: [&str; 4] =
    ["AssumeRole", "AssumeRoleWithWebIdentity", "GetCallerIdentity", "GetSessionToken"];
/// As in AWS. The policy travels in the token, with every request.
const POLICY_BYTES_MAX: usize = 2048;
/// Proxies commonly allow 8 KiB for a header.
const TOKEN_BYTES_MAX: usize = 7 << 10;
pub const SECONDS_MAX: u64 = 43_200;
const SECONDS_DEFAULT: u64 = 3600;

fn too_large(what: &str, most: usize) -> S3Error {
    custom("PackedPolicyTooLarge", 400, format!("{what} exceeds {most} bytes"))
}

/// A missing role gets the same error as one that does not trust the caller.
fn untrusted(action: &str) -> S3Error {
    s3_error!(AccessDenied, "sts:{action} is not allowed by the role's trust policy")
}

/// A role that somebody wants to assume.
pub struct Assumption<'a> {
    pub account: &'a str,
    pub loaded: &'a Loaded,
    pub role: &'a Entity,
    pub session_name: &'a str,
}

impl Assumption<'_> {
    /// The session, if the role's trust policy allows these actions, and tags if there are any.
    fn admit(
        &self,
        asker: &Asker,
        actions: &[&str],
        mut context: Context,
        tags: Vec<(String, String)>,
    ) -> S3Result<RoleSession> {
        let Assumption { account, role, session_name, .. } = *self;
        let mut session = RoleSession {
            account: account.into(),
            role_id: role.id.clone(),
            name: session_name.into(),
            provider: None,
            facts: [("aws:tokenissuetime".into(), vec![nacre_iam::date(asker.now_ms)])].into(),
        };
        context.add("sts:RoleSessionName", session_name);
        context.add_resource_tags(&role.tags);
        for (key, value) in &tags {
            context.add_request_tag(key, value);
            session
                .facts
                .entry(format!("aws:principaltag/{}", key.to_lowercase()))
                .or_default()
                .push(value.clone());
        }
        for action in actions.iter().chain(tags.first().map(|_| &"sts:TagSession")) {
            let question = Question::about(asker, action, [account, &role.arn(account)], &context);
            asker.check_trust(account, &role.trust, question)?;
        }
        Ok(session)
    }

    fn describe(&self, session: &RoleSession) -> Value {
        let arn = self.loaded.session(session).and_then(|member| member.arns.last().cloned());
        json!({"Arn": arn, "AssumedRoleId": format!("{}:{}", session.role_id, session.name)})
    }
}

impl Session {
    /// A session that ends with its caller's key.
    pub fn of(identity: &Identity) -> Session {
        Session {
            parent_key: identity.access_key.clone(),
            parent_created_ms: identity.key_created_ms,
            until_ms: identity.key_expires_ms.unwrap_or(0),
            ..Session::default()
        }
    }
}

impl Inner {
    pub async fn sts(
        &self,
        asker: &Asker,
        action: &str,
        parameters: &Parameters,
    ) -> S3Result<Value> {
        if action == "AssumeRoleWithWebIdentity" {
            return self.assume_with_token(asker, parameters).await;
        }
        let (account, identity) = (asker.account()?, &asker.identity);
        if action == "GetCallerIdentity" {
            parameters.finish().map_err(of_iam)?;
            let id =
                identity.member.as_ref().map_or(account, |member| &member.facts["aws:userid"][0]);
            // Programs of an account without roles may rely on the ARN of earlier releases.
            let is_root =
                identity.member.is_none() && self.directory(account).await?.directory.has_had_roles;
            let arn = if is_root { nacre_iam::arn(account, "root") } else { identity.arn() };
            return Ok(json!({"Arn": arn, "UserId": id, "Account": account}));
        }
        if identity.session.is_some() {
            return Err(s3_error!(
                AccessDenied,
                "temporary credentials cannot request further ones"
            ));
        }
        if action == "AssumeRole" {
            return self.assume(asker, parameters).await;
        }
        asker.own_rights(&Question::about(
            asker,
            "sts:GetSessionToken",
            [account, "*"],
            &Context::default(),
        ))?;
        Ok(
            json!({"Credentials": self.grant_session(Session::of(identity), account, SECONDS_MAX, parameters).await?}),
        )
    }

    async fn assume(&self, asker: &Asker, parameters: &Parameters) -> S3Result<Value> {
        let (mut context, mut tags, mut actions) =
            (Context::default(), Tags::new(), vec!["sts:AssumeRole"]);
        parameters.add_tags(&mut tags).map_err(of_iam)?;
        // They pass to further sessions, which a session cannot request.
        parameters.list("TransitiveTagKeys", "");
        for name in ["ExternalId", "SourceIdentity"] {
            parameters.get(name).inspect(|value| context.add(&format!("sts:{name}"), value));
        }
        actions.extend(parameters.get("SourceIdentity").map(|_| "sts:SetSourceIdentity"));
        let (arn, session) =
            (parameters.get("RoleArn").unwrap_or_default(), Session::of(&asker.identity));
        let is_limited = parameters.get("Policy").is_some();
        if let Some((account, _)) = nacre_iam::account_in(arn) {
            let loaded = &*self.directory(account).await?;
            if let Some(role) = loaded.directory.by_arn(account, Kind::Role, arn) {
                let session_name = parameters.name("RoleSessionName", 64).map_err(of_iam)?;
                let wanted = Assumption { account, loaded, role, session_name };
                let admitted =
                    wanted.admit(asker, &actions, context, tags.into_iter().collect())?;
                let (user, session) =
                    (wanted.describe(&admitted), Session { role: Some(admitted), ..session });
                let credentials =
                    self.grant_session(session, account, role.session_seconds, parameters).await?;
                return Ok(json!({"AssumedRoleUser": user, "Credentials": credentials}));
            }
            if loaded.directory.has_had_roles && !(is_limited && arn.starts_with("arn:aws:iam:::"))
            {
                return Err(untrusted("AssumeRole"));
            }
        }
        // Where roles are in use, a mistyped one must not yield all of the caller's rights.
        let is_placeholder = is_limited || arn.is_empty() || arn.starts_with("arn:xxx:");
        if !is_placeholder && self.directory(asker.name()).await?.directory.has_had_roles {
            return Err(untrusted("AssumeRole"));
        }
        // It has no more rights than its key, so it needs no `Allow`. A `Deny` applies.
        parameters.get("RoleSessionName").inspect(|name| context.add("sts:RoleSessionName", name));
        asker.own_rights(&Question::about(
            asker,
            "sts:AssumeRole",
            [asker.name(), arn],
            &context,
        ))?;
        Ok(json!({
            "AssumedRoleUser": {"Arn": asker.identity.arn(), "AssumedRoleId": asker.name()},
            "Credentials": self.grant_session(session, asker.name(), SECONDS_MAX, parameters).await?,
        }))
    }

    /// The text of `Policy`, and the IDs of `PolicyArns`.
    async fn session_policy(
        &self,
        account: &str,
        parameters: &Parameters,
    ) -> S3Result<(Option<String>, Vec<String>)> {
        let given = parameters.get("Policy").map(|text| text.trim_start_matches('\u{feff}'));
        if given.is_some_and(|text| text.len() > POLICY_BYTES_MAX) {
            return Err(too_large("the policy", POLICY_BYTES_MAX));
        }
        given
            .map_or(Ok(()), crate::check_key_policy)
            .map_err(|why| of_iam(Error::malformed(why)))?;
        let (arns, mut ids) = (parameters.list("PolicyArns", ".arn"), Vec::new());
        Error::limit("PolicyArns", arns.len(), 10).map_err(of_iam)?;
        for arn in arns {
            let loaded = self.directory(account).await?;
            let policy = loaded.directory.by_arn(account, Kind::Policy, arn);
            let absent = || of_iam(Error::invalid(format!("there is no policy {arn}")));
            ids.push(policy.ok_or_else(absent)?.id.clone());
        }
        Ok((given.map(String::from), ids))
    }

    /// Issues a session with the request's duration and policies.
    async fn grant_session(
        &self,
        session: Session,
        account: &str,
        seconds_max: u64,
        parameters: &Parameters,
    ) -> S3Result<Value> {
        let seconds = parameters.number("DurationSeconds", 900..=seconds_max).map_err(of_iam)?;
        let (policy, policy_ids) = self.session_policy(account, parameters).await?;
        parameters.finish().map_err(of_iam)?;
        let until_ms = self.now_ms() + seconds.unwrap_or(SECONDS_DEFAULT) * 1000;
        // Clients renew by this time, so it must not be later than the key's expiry.
        let until_ms =
            if session.until_ms == 0 { until_ms } else { until_ms.min(session.until_ms) };
        let [key, secret, token] =
            self.issue(Session { policy, policy_ids, until_ms, ..session }).await?;
        Ok(
            json!({"AccessKeyId": key, "SecretAccessKey": secret, "SessionToken": token, "Expiration": nacre_iam::date(until_ms)}),
        )
    }

    /// A new access key, its secret and its token.
    pub async fn issue(&self, session: Session) -> S3Result<[String; 3]> {
        let failed = |error: crate::SealError| internal(&error.to_string());
        let KeyPair { access_key, secret_key } = KeyPair::generate().map_err(failed)?;
        let session = Session { secret_key, ..session };
        let token = session.token(&*self.current_seal(true).await?, &access_key).map_err(failed)?;
        match token.len() <= TOKEN_BYTES_MAX {
            true => Ok([access_key, session.secret_key, token]),
            false => Err(too_large("the token with these policies and tags", TOKEN_BYTES_MAX)),
        }
    }
}
