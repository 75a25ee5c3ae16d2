//! `AssumeRoleWithWebIdentity`: a role's session for the holder of an OpenID token.

use super::{Assumption, untrusted};
use crate::access::{Asker, Context};
use crate::auth::{CLAIMS, RoleSession, Session, UNVERIFIED_EMAIL};
use crate::error::{custom, of_iam};
use crate::gateway::Inner;
use nacre_iam::{Kind, Parameters, issuer_name};
use nacre_openid::{Claims, Provider, Refusal};
use s3s::{S3Error, S3Result};
use serde_json::{Value, json};
use std::rc::Rc;

const ACTION: &str = "AssumeRoleWithWebIdentity";
/// The claim in which AWS expects session tags.
const TAGS: &str = "https://aws.amazon.com/tags";

fn refused(error: impl Into<anyhow::Error>) -> S3Error {
    let error = error.into();
    let code = match error.downcast_ref() {
        Some(Refusal::Expired) => "ExpiredTokenException",
        Some(_) => "InvalidIdentityToken",
        None => "IDPCommunicationError",
    };
    custom(code, 400, format!("{error:#}"))
}

fn foreign(issuer: &str, why: &str) -> S3Error {
    refused(Refusal::Invalid(format!("is from '{issuer:.200}', {why}")))
}

fn session_tags(claims: &Claims) -> Vec<(String, String)> {
    let claim = claims.0.get(TAGS).map(|claim| claim.get(0).unwrap_or(claim));
    let mut tags =
        Claims(claim.and_then(|it| it["principal_tags"].as_object().cloned()).unwrap_or_default());
    // Providers that cannot nest claims send one for each tag.
    let flat = |(name, value): (&String, &Value)| {
        Some((name.strip_prefix(TAGS)?.strip_prefix("/principal_tags/")?.to_owned(), value.clone()))
    };
    tags.0.extend(claims.0.iter().filter_map(flat));
    let values = |key: &String| [tags.values(key), tags.unverified(key)].concat();
    tags.0.keys().flat_map(|key| values(key).into_iter().map(|it| (key.clone(), it))).collect()
}

impl Assumption<'_> {
    /// The session, if the account has the verified token's audience and the role trusts it.
    pub fn admit_token(
        &self,
        asker: &Asker,
        issuer: &str,
        claims: &Rc<Claims>,
    ) -> S3Result<RoleSession> {
        let given = claims.audiences();
        let provider = self.loaded.directory.providers.get(issuer);
        let provider = provider.filter(|it| it.client_ids.iter().any(|id| given.contains(id)));
        let provider = provider.ok_or_else(|| untrusted(ACTION))?;
        // Entra leaves out a long list of groups, and a Deny would then miss them.
        let mut omitted =
            claims.0.get("_claim_names").and_then(Value::as_object).into_iter().flatten();
        if let Some((name, _)) = omitted.find(|(name, _)| {
            self.role.trust.to_lowercase().contains(&format!(":{}\"", name.to_lowercase()))
        }) {
            return Err(refused(Refusal::Invalid(format!(
                "omits the claim '{name}', which the role tests"
            ))));
        }
        let (mut context, arn) =
            (Context::default(), nacre_iam::arn(self.account, &format!("oidc-provider/{issuer}")));
        context.token = Some(([String::new(), arn], claims.clone()));
        let mut session =
            self.admit(asker, &[&format!("sts:{ACTION}")], context, session_tags(claims))?;
        session.facts.extend(CLAIMS.map(|key| (key.into(), claims.values(&key["jwt:".len()..]))));
        session.facts.insert(UNVERIFIED_EMAIL.into(), claims.unverified("email"));
        Ok(RoleSession { provider: Some((issuer.into(), provider.created_ms)), ..session })
    }
}

impl Inner {
    /// An issuer that an administrator has approved, by its name.
    pub async fn provider(&self, name: &str) -> S3Result<Rc<Provider>> {
        let issuer = self.integrations().await?.issuers.remove(name);
        let issuer =
            issuer.ok_or_else(|| foreign(name, "which `nacre s3 issuer ls` does not list"))?;
        let mut known = self.providers.borrow_mut();
        if known.get(name).is_none_or(|provider| *provider.issuer != issuer) {
            known.insert(name.into(), Provider::new(issuer).map_err(refused)?.into());
        }
        Ok(known[name].clone())
    }

    pub(super) async fn assume_with_token(
        &self,
        asker: &Asker,
        parameters: &Parameters,
    ) -> S3Result<Value> {
        let token = parameters.required("WebIdentityToken").map_err(of_iam)?.trim();
        let arn = parameters.required("RoleArn").map_err(of_iam)?;
        // MinIO's clients add this token, and can omit the session's name.
        parameters.get("WebIdentityAccessToken");
        let named =
            parameters.get("RoleSessionName").map(|_| parameters.name("RoleSessionName", 64));
        let session_name = named.transpose().map_err(of_iam)?.unwrap_or("web");
        let url = nacre_openid::claimed_issuer(token).map_err(refused)?;
        let (issuer, provider) = (issuer_name(&url), self.provider(issuer_name(&url)).await?);
        let (account, _) = nacre_iam::account_in(arn).ok_or_else(|| untrusted(ACTION))?;
        let loaded = &*self.directory(account).await?;
        let registered = loaded
            .directory
            .providers
            .get(issuer)
            .ok_or_else(|| foreign(issuer, "which is no provider of the role's account"))?;
        let verified = provider.verify(token, &registered.client_ids).await;
        let claims = Rc::new(verified.map_err(refused)?);
        let role =
            loaded.directory.by_arn(account, Kind::Role, arn).ok_or_else(|| untrusted(ACTION))?;
        let wanted = Assumption { account, loaded, role, session_name };
        let admitted = wanted.admit_token(asker, issuer, &claims)?;
        let (user, session) =
            (wanted.describe(&admitted), Session { role: Some(admitted), ..Session::default() });
        Ok(json!({
            "AssumedRoleUser": user,
            "Credentials": self.grant_session(session, account, role.session_seconds, parameters).await?,
            "Audience": claims.values("aud").first(),
            "Provider": url,
            "SubjectFromWebIdentityToken": claims.values("sub").first(),
        }))
    }
}
