//! Checks a token against a set of keys.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use serde_json::{Map, Value};
use std::fmt;

/// AWS has the same limit.
const TOKEN_BYTES_MAX: usize = 20_000;
const CLOCK_SKEW_SECONDS: u64 = 30;

/// What is wrong with a token. Any other error is about its provider.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    Expired,
    UnknownKey,
    Invalid(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Expired => f.write_str("the token has expired: request a new one"),
            Refusal::UnknownKey => f.write_str("the token is not signed by a key of its issuer"),
            Refusal::Invalid(why) => write!(f, "the token {why}"),
        }
    }
}

impl std::error::Error for Refusal {}

/// The content of a verified token.
pub struct Claims(pub Map<String, Value>);

impl Claims {
    /// As in AWS, the party that a token was issued to counts as an audience.
    pub fn audiences(&self) -> Vec<String> {
        [self.values("aud"), self.values("azp")].concat()
    }

    /// The values of a claim. Dots reach into objects. An address that the provider has not verified
    /// is absent, because its user may have chosen it.
    pub fn values(&self, name: &str) -> Vec<String> {
        if self.is_unverified(name) { Vec::new() } else { self.read(name) }
    }

    /// The values that [`Claims::values`] leaves out.
    pub fn unverified(&self, name: &str) -> Vec<String> {
        if self.is_unverified(name) { self.read(name) } else { Vec::new() }
    }

    fn is_unverified(&self, name: &str) -> bool {
        name == "email" && ["email_verified", "xms_edov"].iter().all(|it| self.read(it) != ["true"])
    }

    fn read(&self, name: &str) -> Vec<String> {
        let nested = || {
            let mut objects = self.0.iter();
            let (value, path) = objects.find_map(|(key, value)| {
                Some((value, name.strip_prefix(key)?.strip_prefix('.')?))
            })?;
            path.split('.').try_fold(value, Value::get)
        };
        let text = |value: &Value| match value {
            Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
            _ => value.as_str().map(String::from),
        };
        match self.0.get(name).or_else(nested) {
            Some(Value::Array(all)) => all.iter().filter_map(text).collect(),
            one => one.and_then(text).into_iter().collect(),
        }
    }
}

/// The issuer that a token names. Nothing is verified yet.
pub fn claimed_issuer(token: &str) -> Result<String, Refusal> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Refusal::Invalid(format!("exceeds {TOKEN_BYTES_MAX} bytes")));
    }
    let read = jsonwebtoken::dangerous::insecure_decode::<Value>(token).map_err(|_| unsigned())?;
    read.claims["iss"].as_str().map(String::from).ok_or(Refusal::Invalid("names no issuer".into()))
}

fn unsigned() -> Refusal {
    Refusal::Invalid("is not a JWT that is signed with RSA, ECDSA or EdDSA".into())
}

/// The signing keys of a JWKS document. Keys of other kinds are skipped.
pub(crate) fn keys(set: &Value) -> Vec<(Option<String>, DecodingKey)> {
    let key = |key: &Value| {
        let key: Jwk = serde_json::from_value(key.clone()).ok()?;
        Some((key.common.key_id.clone(), DecodingKey::from_jwk(&key).ok()?))
    };
    let all = set["keys"].as_array().into_iter().flatten();
    all.filter(|key| key["use"] != "enc" && key["kty"] != "oct").filter_map(key).collect()
}

pub(crate) fn verify(
    token: &str,
    set: &Value,
    issuer: &str,
    audiences: &[String],
) -> Result<Claims, Refusal> {
    // It fails from the second call on, when it is installed already.
    let _ = crate::signature::PROVIDER.install_default();
    let header = jsonwebtoken::decode_header(token).map_err(|_| unsigned())?;
    if header.alg.family() == AlgorithmFamily::Hmac {
        return Err(unsigned());
    }
    let mut rules = Validation::new(header.alg);
    (rules.leeway, rules.validate_nbf) = (CLOCK_SKEW_SECONDS, true);
    rules.set_required_spec_claims(&["exp", "iss", "sub"]);
    rules.set_issuer(&[issuer]);
    rules.validate_aud = false;
    for (id, key) in keys(set) {
        if key.family() != header.alg.family()
            || id.is_some() && header.kid.is_some() && id != header.kid
        {
            continue;
        }
        let why = match jsonwebtoken::decode(token, &key, &rules).map_err(|error| error.into_kind())
        {
            Ok(verified) => match Claims(verified.claims) {
                claims if claims.audiences().iter().any(|it| audiences.contains(it)) => {
                    return Ok(claims);
                }
                _ => "is for another audience than the client IDs that are registered".into(),
            },
            Err(ErrorKind::InvalidSignature) => continue,
            Err(ErrorKind::ExpiredSignature) => return Err(Refusal::Expired),
            Err(ErrorKind::ImmatureSignature) => "is not valid yet: check the clocks".into(),
            Err(ErrorKind::InvalidIssuer) => format!("is not from {issuer}"),
            Err(ErrorKind::MissingRequiredClaim(name)) => format!("lacks the claim '{name}'"),
            Err(other) => format!("is malformed: {other:?}"),
        };
        return Err(Refusal::Invalid(why));
    }
    Err(Refusal::UnknownKey)
}
