//! The Security Token Service: `AssumeRole` and `GetCallerIdentity`, as `POST /`.
//!
//! There are no roles. As in MinIO, a session has its caller's rights, limited by its `Policy`.

use crate::access::Asker;
use crate::auth::{Identity, Session};
use crate::error::{custom, internal};
use crate::exchange::Exchange;
use crate::front::read_up_to;
use crate::gateway::Inner;
use crate::operations::ASSUME_ROLE;
use crate::origin::Origin;
use crate::seal::KeyPair;
use crate::target::Target;
use http::request::Parts;
use http::{Response, StatusCode};
use s3s::dto::{AssumeRoleOutput, AssumedRoleUser, Credentials};
use s3s::xml::{SerResult, Serializer};
use s3s::{Body, S3Error, S3Result, s3_error};
use std::collections::BTreeMap;
use std::rc::Rc;

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
const BODY_BYTES_MAX: usize = 32 << 10;
/// As in AWS. The policy travels in the token, with every request.
const POLICY_BYTES_MAX: usize = 2048;
const DURATIONS_S: std::ops::RangeInclusive<u64> = 900..=43_200;
const DURATION_S_DEFAULT: u64 = 3600;
const PARAMETERS: [&str; 6] =
    ["Action", "Version", "DurationSeconds", "Policy", "RoleArn", "RoleSessionName"];

type Xml<'a> = Serializer<&'a mut Vec<u8>>;

fn invalid(text: String) -> S3Error {
    custom("ValidationError", 400, text)
}

fn document(root: &str, content: impl FnOnce(&mut Xml<'_>) -> SerResult) -> Response<Body> {
    let mut bytes = Vec::new();
    Serializer::new(&mut bytes)
        .element_with_ns(root, NAMESPACE, content)
        .expect("writing to memory cannot fail");
    let mut response = Response::new(Body::from(bytes));
    response.headers_mut().insert("content-type", http::HeaderValue::from_static("text/xml"));
    response
}

fn result(
    action: &str,
    id: &str,
    content: impl FnOnce(&mut Xml<'_>) -> SerResult,
) -> Response<Body> {
    document(&format!("{action}Response"), |xml| {
        content(xml)?;
        xml.element("ResponseMetadata", |xml| xml.content("RequestId", id))
    })
}

impl Inner {
    pub async fn sts(
        &self,
        parts: Parts,
        target: Target,
        origin: Origin,
        exchange: &Rc<Exchange>,
    ) -> Response<Body> {
        self.serve_sts(parts, target, origin, exchange).await.unwrap_or_else(|error| {
            let mut response = document("ErrorResponse", |xml| {
                xml.content("Error", &error)?;
                xml.content("RequestId", exchange.id.as_str())
            });
            *response.status_mut() =
                error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            response
        })
    }

    async fn serve_sts(
        &self,
        mut parts: Parts,
        mut target: Target,
        origin: Origin,
        exchange: &Rc<Exchange>,
    ) -> S3Result<Response<Body>> {
        let body = read_up_to(exchange.payload.clone(), BODY_BYTES_MAX, None).await?;
        let hash = crate::signature::v4::sha256(&body);
        let (identity, _) = self.authenticate(&mut parts, &mut target, Some(&hash)).await?;
        let charge = self.admit(&identity, exchange).await?;
        let user = identity
            .user
            .as_deref()
            .ok_or_else(|| s3_error!(AccessDenied, "STS requires a signed request"))?;
        let mut parameters = BTreeMap::new();
        for (name, value) in form_urlencoded::parse(&body).into_owned().chain(target.query.clone())
        {
            if !PARAMETERS.contains(&name.as_str()) {
                return Err(invalid(format!("the parameter '{name}' is not supported")));
            }
            if parameters.insert(name.clone(), value).is_some() {
                return Err(invalid(format!("the parameter '{name}' is given twice")));
            }
        }
        match parameters.get("Action").map_or("", String::as_str) {
            "AssumeRole" => {
                exchange.facts.borrow_mut().operation = Some("AssumeRole");
                let (headers, shared) = (parts.headers, exchange.clone());
                let asker =
                    Asker::new(identity, ASSUME_ROLE, target, headers, origin, shared, charge);
                asker.check_assume_role(parameters.get("RoleArn").map_or("", String::as_str))?;
                self.current_seal(true).await?;
                let output = self.assume_role(&asker.identity, &parameters)?;
                Ok(result("AssumeRole", &exchange.id, |xml| {
                    xml.content("AssumeRoleResult", &output)
                }))
            }
            "GetCallerIdentity" => {
                exchange.facts.borrow_mut().operation = Some("GetCallerIdentity");
                Ok(result("GetCallerIdentity", &exchange.id, |xml| {
                    xml.element("GetCallerIdentityResult", |xml| {
                        xml.content("Arn", crate::policy::arn_of(user).as_str())?;
                        xml.content("UserId", user)?;
                        xml.content("Account", user)
                    })
                }))
            }
            action => Err(custom(
                "InvalidAction",
                400,
                format!(
                    "the action '{action}' is not supported: use AssumeRole or GetCallerIdentity"
                ),
            )),
        }
    }

    fn assume_role(
        &self,
        identity: &Identity,
        parameters: &BTreeMap<String, String>,
    ) -> S3Result<AssumeRoleOutput> {
        if identity.is_temporary {
            return Err(s3_error!(
                AccessDenied,
                "temporary credentials cannot request further ones"
            ));
        }
        let seconds = parameters
            .get("DurationSeconds")
            .map_or(Some(DURATION_S_DEFAULT), |text| text.parse().ok());
        let seconds = seconds.filter(|seconds| DURATIONS_S.contains(seconds));
        let seconds =
            seconds.ok_or_else(|| invalid("DurationSeconds must be from 900 to 43200".into()))?;
        let policy =
            parameters.get("Policy").map(|text| text.trim_start_matches('\u{feff}').to_string());
        if let Some(policy) = &policy {
            if policy.len() > POLICY_BYTES_MAX {
                return Err(custom(
                    "PackedPolicyTooLarge",
                    400,
                    format!("the policy exceeds {POLICY_BYTES_MAX} bytes"),
                ));
            }
            crate::policy::check_key_policy(policy)
                .map_err(|why| custom("MalformedPolicyDocument", 400, why))?;
        }
        let failed = |error: crate::SealError| internal(&error.to_string());
        let KeyPair { access_key, secret_key } = KeyPair::generate().map_err(failed)?;
        let until_ms = self.now_ms() + seconds * 1000;
        let session = Session {
            parent_key: identity.access_key.clone(),
            parent_created_ms: identity.key_created_ms,
            secret_key,
            until_ms,
            policy,
        };
        let user = identity.account();
        Ok(AssumeRoleOutput {
            assumed_role_user: Some(AssumedRoleUser {
                arn: crate::policy::arn_of(user),
                assumed_role_id: user.into(),
            }),
            credentials: Some(Credentials {
                session_token: session.token(&self.seal.borrow().1, &access_key).map_err(failed)?,
                access_key_id: access_key,
                expiration: crate::version::time(until_ms),
                secret_access_key: session.secret_key,
            }),
            ..AssumeRoleOutput::default()
        })
    }
}
