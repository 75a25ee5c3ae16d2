//! The console's own address. Its script uses the S3 and IAM APIs there, with its user's rights.
//!
//! **Invariant (s3 B18):** no object is rendered in the console's origin. Every request for one needs
//! a bearer token in a header, which no link or frame can send, and the reply is an attachment.

use crate::access::Asker;
use crate::auth::{Identity, Session};
use crate::describe::{escape, value};
use crate::error::{internal, to_s3};
use crate::exchange::Exchange;
use crate::front::{read_up_to, typed};
use crate::gateway::Inner;
use crate::origin::Origin;
use crate::signature::v4::{ALGORITHM, presign, sha256};
use crate::sts::{Assumption, SECONDS_MAX};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response};
use nacre_openid::Login;
use s3s::{Body, S3Result, s3_error};
use serde_json::{Value, json};
use std::rc::Rc;

/// No bucket can have this name.
const PREFIX: &str = "/_console/";
const PAGE_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'";
const BODY_BYTES_MAX: usize = 16 << 10;
const LINK_SECONDS_MAX: u64 = 7 * 86_400;
const ROLES_PER_ACCOUNT_MAX: usize = 20;

/// The name of the console's own file or call that a request is for.
pub fn route(parts: &Parts) -> Option<&str> {
    match parts.uri.path() {
        "/" if !parts.headers.contains_key("authorization") => Some("console.html"),
        path => path.strip_prefix(PREFIX),
    }
}

pub fn protect(headers: &mut HeaderMap, is_own: bool) {
    for (name, value) in [
        (
            "content-security-policy",
            if is_own { PAGE_POLICY } else { "sandbox; default-src 'none'" },
        ),
        ("content-disposition", if is_own { "inline" } else { "attachment" }),
        ("x-content-type-options", "nosniff"),
        ("cross-origin-opener-policy", "same-origin"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "no-store"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

fn field<'a>(input: &'a Value, name: &str) -> &'a str {
    input[name].as_str().unwrap_or_default()
}

fn login(input: &Value) -> Login<'_> {
    Login { secret: field(input, "secret"), redirect: field(input, "redirect") }
}

fn failed(error: anyhow::Error) -> s3s::S3Error {
    s3_error!(AccessDenied, "{error:#}")
}

impl Inner {
    /// Secrets are compared by their hashes, so that timing reveals nothing about them.
    async fn holder(&self, key: &str, given: &str, token: Option<&str>) -> S3Result<Identity> {
        let (identity, secret) = self.credential(key, token).await?;
        match sha256(given.as_bytes()) == sha256(secret.as_bytes()) {
            true => Ok(Identity {
                scheme: Some((ALGORITHM, "REST-HEADER")),
                signed_ms: self.now_ms(),
                ..identity
            }),
            false => Err(s3_error!(SignatureDoesNotMatch, "the secret key is wrong")),
        }
    }

    pub async fn console_user(&self, headers: &HeaderMap) -> S3Result<Identity> {
        match Vec::from_iter(value(headers, "authorization").unwrap_or_default().split([' ', '.']))
            [..]
        {
            ["Bearer", key, secret, token] if !token.is_empty() => {
                self.holder(key, secret, Some(token)).await
            }
            _ => Err(s3_error!(
                AccessDenied,
                "this is the console's address: give S3 clients the gateway's"
            )),
        }
    }

    pub async fn console(
        &self,
        name: &str,
        parts: &Parts,
        origin: Origin,
        exchange: &Rc<Exchange>,
    ) -> S3Result<Response<Body>> {
        let missing = || s3_error!(NoSuchKey, "the console has no such page");
        if parts.method != Method::POST {
            let file = self.state.transport.console_files.iter().find(|[own, ..]| *own == name);
            return file
                .map(|[_, kind, text]| typed(200, kind, text.to_string()))
                .ok_or_else(missing);
        }
        let body = read_up_to(exchange.payload.clone(), BODY_BYTES_MAX, None).await?;
        let input: &Value =
            &serde_json::from_slice(&body).map_err(|error| s3_error!(InvalidRequest, "{error}"))?;
        let identity = match name {
            "login" => self.holder(field(input, "key"), field(input, "secret"), None).await?,
            "link" => self.console_user(&parts.headers).await?,
            _ => Identity::default(),
        };
        let charge = match identity.user {
            Some(_) => self.admit(&identity, exchange).await?,
            None => self.admit_sign_in(exchange).await?,
        };
        let asker = Asker::new(
            identity,
            crate::operations::ASSUME_ROLE,
            Default::default(),
            parts.headers.clone(),
            origin,
            exchange.clone(),
            charge,
        );
        let output = match name {
            "issuers" => {
                let all = self.integrations().await?.issuers.into_iter();
                all.filter_map(|(name, issuer)| issuer.client_id.map(|_| name)).collect()
            }
            "begin" => self
                .provider(field(input, "issuer"))
                .await?
                .begin(login(input))
                .await
                .map_err(failed)?
                .into(),
            "finish" => self.roles_of_token(&asker, input).await?,
            "login" => {
                let (session, arn) = (
                    Session { is_console: true, ..Session::of(&asker.identity) },
                    asker.identity.arn(),
                );
                self.console_session(
                    session,
                    [asker.name(), arn.rsplit('/').next().unwrap_or_default()],
                    SECONDS_MAX,
                )
                .await?
            }
            "link" => self.link(&asker, input).await?,
            _ => return Err(missing()),
        };
        Ok(typed(200, "application/json", output.to_string()))
    }

    async fn console_session(
        &self,
        session: Session,
        [account, name]: [&str; 2],
        seconds: u64,
    ) -> S3Result<Value> {
        let (until_ms, is_role) = (self.now_ms() + seconds * 1000, session.role.is_some());
        let key = session.parent_key.clone();
        let bearer = self.issue(Session { until_ms, ..session }).await?.join(".");
        Ok(
            json!({"bearer": bearer, "account": account, "name": name, "isRole": is_role, "key": key}),
        )
    }

    /// A session for each role that trusts the user who has signed in.
    async fn roles_of_token(&self, asker: &Asker, input: &Value) -> S3Result<Value> {
        let (issuer, mut sessions) = (field(input, "issuer"), Vec::new());
        let provider = self.provider(issuer).await?;
        let claims = Rc::new(
            provider
                .finish(login(input), field(input, "code"), field(input, "state"))
                .await
                .map_err(failed)?,
        );
        let name = ["email", "sub"]
            .iter()
            .find_map(|claim| claims.values(claim).pop())
            .unwrap_or_default();
        let session_name = &format!("{name:.64}")
            .replace(|c: char| !c.is_ascii_alphanumeric() && !"@.".contains(c), "-");
        for user in self.store.users().await.map_err(to_s3)? {
            let (account, loaded) = (&*user.name, &*self.directory(&user.name).await?);
            // One account's policies must not use up the steps for the others.
            asker.renew_steps();
            let admit = |role| {
                Some((
                    role,
                    Assumption { account, loaded, role, session_name }
                        .admit_token(asker, issuer, &claims)
                        .ok()?,
                ))
            };
            for (role, admitted) in loaded
                .directory
                .all(nacre_iam::Kind::Role)
                .filter_map(admit)
                .take(ROLES_PER_ACCOUNT_MAX)
            {
                let session = Session { role: Some(admitted), ..Session::default() };
                sessions.push(
                    self.console_session(session, [account, &role.name], role.session_seconds)
                        .await?,
                );
            }
        }
        match sessions.is_empty() {
            true => Err(s3_error!(
                AccessDenied,
                "no role trusts {name}: ask your account's administrator"
            )),
            false => Ok(sessions.into()),
        }
    }

    /// A presigned URL at the S3 endpoint. It has the user's rights at the time of each use.
    async fn link(&self, asker: &Asker, input: &Value) -> S3Result<Value> {
        let seconds = input["seconds"].as_u64().filter(|it| (1..=LINK_SECONDS_MAX).contains(it));
        let mut seconds =
            seconds.ok_or_else(|| s3_error!(InvalidArgument, "a link lasts at most 7 days"))?;
        let (key, session) =
            (field(input, "key"), asker.identity.session.as_deref().cloned().unwrap_or_default());
        let name = escape(key.rsplit('/').next().unwrap_or_default());
        let mut query =
            vec![("response-content-disposition", format!("attachment; filename*=UTF-8''{name}"))];
        query.extend(input["version"].as_str().map(|id| ("versionId", id.into())));
        let (id, secret) = if session.is_console {
            (session.parent_key.clone(), self.credential(&session.parent_key, None).await?.1)
        } else {
            seconds = seconds.min(session.until_ms.saturating_sub(self.now_ms()) / 1000);
            let [id, secret, token] = self.issue(session).await?;
            query.push(("X-Amz-Security-Token", token));
            (id, secret)
        };
        let own = value(&asker.headers, "host")
            .and_then(|host| host.parse::<http::uri::Authority>().ok());
        let base =
            self.state.transport.public_url.replace('*', own.as_ref().map_or("", |own| own.host()));
        // Browsers leave the default port out of `Host`, and resolve dots between slashes.
        let base = base.trim_end_matches(if base.starts_with("https:") { ":443" } else { ":80" });
        let path = format!("/{}/{key}", field(input, "bucket"));
        let slash = if key.split('/').any(|part| matches!(part, "." | "..")) { "%2F" } else { "/" };
        let query = presign([nacre_iam::issuer_name(base), &path], [&id, &secret], seconds, query)
            .ok_or_else(|| internal("cannot sign a link"))?;
        Ok(
            json!({"url": format!("{base}/{}?{query}", escape(&path[1..]).replace('/', slash)), "seconds": seconds}),
        )
    }
}
