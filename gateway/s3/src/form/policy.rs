//! Who has signed a form, and whether it is what was signed.

use super::fields::Fields;
use crate::auth::Identity;
use crate::gateway::Inner;
use crate::incoming::BODY_BYTES_MAX;
use crate::signature::v4::{ALGORITHM, Credential, DATE, is_signature};
use base64_simd::STANDARD;
use ring::hmac;
use s3s::post_policy::{PostPolicy, PostPolicyCondition};
use s3s::{S3Error, S3Result, s3_error};
use serde_json::json;
use std::ops::RangeInclusive;
use time::OffsetDateTime;

fn denied(text: &str) -> S3Error {
    s3_error!(AccessDenied, "Invalid according to Policy: {text}")
}

/// A condition as a policy has it.
fn as_json(condition: &PostPolicyCondition) -> serde_json::Value {
    match condition {
        PostPolicyCondition::Eq { field, value } => json!(["eq", format!("${field}"), value]),
        PostPolicyCondition::StartsWith { field, prefix } => {
            json!(["starts-with", format!("${field}"), prefix])
        }
        PostPolicyCondition::ContentLengthRange { min, max } => {
            json!(["content-length-range", min, max])
        }
    }
}

fn parse(encoded: &str) -> S3Result<PostPolicy> {
    let policy = PostPolicy::from_base64(encoded);
    let policy = policy.map_err(|error| s3_error!(InvalidPolicyDocument, "{error}"))?;
    // s3s takes times that S3 does not.
    let json = STANDARD.decode_to_vec(encoded).ok();
    let json = json.and_then(|json| serde_json::from_slice::<serde_json::Value>(&json).ok());
    let time = json.as_ref().and_then(|json| json.get("expiration")?.as_str());
    match time.is_some_and(|time| time.contains('T') && time.ends_with('Z')) {
        true => Ok(policy),
        false => Err(s3_error!(
            InvalidPolicyDocument,
            "the POST policy's expiration is not a valid timestamp"
        )),
    }
}

impl Inner {
    /// Who has signed a form's policy, and the file sizes that it allows, if the fields fit it.
    pub async fn signer(
        &self,
        fields: &Fields,
        policy: &str,
        bucket: &str,
    ) -> S3Result<(Identity, RangeInclusive<u64>)> {
        let missing =
            || s3_error!(InvalidArgument, "a POST policy requires a signature and its credential");
        let wrong = || s3_error!(SignatureDoesNotMatch, "the form's signature does not match");
        let token = fields.get("x-amz-security-token");
        let identity = match (fields.get("x-amz-signature"), fields.get("signature")) {
            (Some(signature), _) => {
                let credential =
                    Credential::parse(fields.get("x-amz-credential").ok_or_else(missing)?, "s3");
                let credential = credential.ok_or_else(|| {
                    s3_error!(
                        InvalidArgument,
                        "x-amz-credential must be KEY/DATE/REGION/s3/aws4_request"
                    )
                })?;
                let (identity, secret) = self.credential(credential.access_key, token).await?;
                if !is_signature(&credential.signing_key(&secret), policy, signature) {
                    return Err(wrong());
                }
                // The date is signed only if a condition of the policy fixes it.
                let is_date = |it: &PostPolicyCondition| matches!(it, PostPolicyCondition::Eq { field, .. } if field == "x-amz-date");
                let date = fields
                    .get("x-amz-date")
                    .filter(|_| parse(policy).is_ok_and(|it| it.conditions.iter().any(is_date)));
                let time = date.and_then(|date| time::PrimitiveDateTime::parse(date, DATE).ok());
                let signed_ms = time
                    .map_or(0, |it| it.assume_utc().unix_timestamp().max(0).unsigned_abs() * 1000);
                Identity { scheme: Some((ALGORITHM, "POST")), signed_ms, ..identity }
            }
            (None, Some(signature)) => {
                let (identity, secret) = self
                    .credential(fields.get("awsaccesskeyid").ok_or_else(missing)?, token)
                    .await?;
                let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
                let signature = STANDARD.decode_to_vec(signature).map_err(|_| wrong())?;
                hmac::verify(&key, policy.as_bytes(), &signature).map_err(|_| wrong())?;
                Identity { scheme: Some(("AWS", "POST")), ..identity }
            }
            (None, None) => return Err(missing()),
        };
        let policy = parse(policy)?;
        let now = self.store.pool().cluster().wall_ms() / 1000;
        let until = OffsetDateTime::from(policy.expiration.clone()).unix_timestamp();
        if u64::try_from(until).unwrap_or(0) <= now {
            return Err(denied("Policy expired."));
        }
        Ok((identity, check(&policy.conditions, fields, bucket)?))
    }
}

/// Each condition holds, and each field has one. So has the bucket: else the form could be sent to
/// any other.
fn check(
    conditions: &[PostPolicyCondition],
    fields: &Fields,
    bucket: &str,
) -> S3Result<RangeInclusive<u64>> {
    let value = |field: &str| match field {
        "bucket" => bucket,
        field => fields.get(field).unwrap_or_default(),
    };
    let names_bucket = conditions.iter().any(|condition| match condition {
        PostPolicyCondition::Eq { field, .. } => field == "bucket",
        PostPolicyCondition::StartsWith { field, prefix } => {
            field == "bucket" && !prefix.is_empty()
        }
        PostPolicyCondition::ContentLengthRange { .. } => false,
    });
    if !names_bucket {
        return Err(denied("the policy has no bucket condition"));
    }
    let (mut least, mut most) = (0, BODY_BYTES_MAX);
    for condition in conditions {
        let holds = match condition {
            PostPolicyCondition::Eq { field, value: wanted } => value(field) == wanted,
            // Browsers use the last type of a list.
            PostPolicyCondition::StartsWith { field, prefix } if field == "content-type" => {
                value(field).split(',').all(|kind| kind.trim().starts_with(prefix))
            }
            PostPolicyCondition::StartsWith { field, prefix } => value(field).starts_with(prefix),
            PostPolicyCondition::ContentLengthRange { min, max } => {
                (least, most) = (least.max(*min), most.min(*max));
                true
            }
        };
        if !holds {
            return Err(denied(&format!("Policy Condition failed: {}", as_json(condition))));
        }
    }
    // What says who has signed is judged with the signature.
    let of_signature = ["policy", "signature", "awsaccesskeyid", "x-amz-signature"];
    let of_signer =
        ["x-amz-credential", "x-amz-algorithm", "x-amz-date", "x-amz-security-token", "submit"];
    let is_free = |name: &str| {
        of_signature.contains(&name)
            || of_signer.contains(&name)
            || ["x-ignore-", "x-amz-checksum-"].iter().any(|start| name.starts_with(start))
    };
    for (name, said) in fields.all() {
        let has_condition = conditions.iter().any(|condition| match condition {
            PostPolicyCondition::Eq { field, .. } => field == name,
            PostPolicyCondition::StartsWith { field, .. } => field == name,
            PostPolicyCondition::ContentLengthRange { .. } => false,
        });
        if name == "bucket" && said != bucket {
            return Err(denied("the form's bucket field does not match the request's bucket"));
        }
        if !has_condition && !is_free(name) {
            return Err(denied(&format!("Extra input fields: {name}")));
        }
    }
    Ok(least..=most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_for_a_bucket() {
        let fields = Fields::default();
        let eq =
            |value: &str| PostPolicyCondition::Eq { field: "bucket".into(), value: value.into() };
        let starts = |prefix: &str| PostPolicyCondition::StartsWith {
            field: "bucket".into(),
            prefix: prefix.into(),
        };
        assert!(check(&[eq("b")], &fields, "b").is_ok());
        assert!(check(&[starts("b")], &fields, "b").is_ok());
        let error = check(&[eq("c")], &fields, "b").unwrap_err();
        assert!(error.message().unwrap().ends_with(r#"["eq","$bucket","c"]"#));
        for bad in [vec![], vec![eq("c")], vec![starts("")]] {
            assert!(check(&bad, &fields, "b").is_err(), "{bad:?}");
        }
    }
}
