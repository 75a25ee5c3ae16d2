//! Who has signed a form, and whether it is what was signed.

use super::fields::Fields;
use crate::gateway::Inner;
use base64_simd::STANDARD;
use ring::hmac;
use s3s::post_policy::{PostPolicy, PostPolicyCondition};
use s3s::{S3Error, S3Result, s3_error};
use time::OffsetDateTime;

fn sign(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

/// Of 32 bytes: twice as many as an id.
fn digest_of(text: &str) -> Option<Vec<u8>> {
    let (first, second) = text.split_at_checked(32)?;
    Some([nacre_bucket::unhex(first)?, nacre_bucket::unhex(second)?].concat())
}

fn denied(text: &str) -> S3Error {
    s3_error!(AccessDenied, "Invalid according to Policy: {text}")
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
    /// The account that has signed a form's policy, if the form is what the policy says.
    pub async fn signer(&self, fields: &Fields, policy: &str, bucket: &str) -> S3Result<String> {
        let missing =
            || s3_error!(InvalidArgument, "a POST policy requires a signature and its credential");
        let wrong = || s3_error!(SignatureDoesNotMatch, "the form's signature does not match");
        let access_key = match (fields.get("x-amz-signature"), fields.get("signature")) {
            (Some(signature), _) => {
                let credential = fields.get("x-amz-credential").ok_or_else(missing)?;
                let scope: Vec<&str> = credential.split('/').collect();
                let [access_key, date, region, "s3", "aws4_request"] = scope[..] else {
                    return Err(s3_error!(
                        InvalidArgument,
                        "x-amz-credential must be KEY/DATE/REGION/s3/aws4_request"
                    ));
                };
                let key = format!("AWS4{}", self.secret(access_key).await?.expose());
                let steps = [region, "s3", "aws4_request"];
                let first = sign(key.as_bytes(), date);
                let key = steps.iter().fold(first, |key, step| sign(key.as_ref(), step));
                let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_ref());
                let signature = digest_of(signature).ok_or_else(wrong)?;
                hmac::verify(&key, policy.as_bytes(), &signature).map_err(|_| wrong())?;
                access_key
            }
            (None, Some(signature)) => {
                if !self.config.old_signatures {
                    return Err(crate::guard::too_old());
                }
                let access_key = fields.get("awsaccesskeyid").ok_or_else(missing)?;
                let secret = self.secret(access_key).await?;
                let algorithm = hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY;
                let key = hmac::Key::new(algorithm, secret.expose().as_bytes());
                let signature = STANDARD.decode_to_vec(signature).map_err(|_| wrong())?;
                hmac::verify(&key, policy.as_bytes(), &signature).map_err(|_| wrong())?;
                access_key
            }
            (None, None) => return Err(missing()),
        };
        let policy = parse(policy)?;
        let now = self.store.pool().cluster().wall_ms() / 1000;
        let until = OffsetDateTime::from(policy.expiration.clone()).unix_timestamp();
        if u64::try_from(until).unwrap_or(0) <= now {
            return Err(denied("Policy expired."));
        }
        check(&policy.conditions, fields, bucket)?;
        self.user(access_key).await
    }
}

/// Each condition holds, and each field has one. So has the bucket: else the form could be sent to
/// any other.
fn check(conditions: &[PostPolicyCondition], fields: &Fields, bucket: &str) -> S3Result<()> {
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
    for condition in conditions {
        let holds = match condition {
            PostPolicyCondition::Eq { field, value: wanted } => value(field) == wanted,
            PostPolicyCondition::StartsWith { field, prefix } => value(field).starts_with(prefix),
            PostPolicyCondition::ContentLengthRange { min, max } => {
                let length = fields.file.len() as u64;
                if length < *min {
                    return Err(s3_error!(
                        EntityTooSmall,
                        "the file is smaller than the policy's minimum of {min} bytes"
                    ));
                }
                if length > *max {
                    return Err(s3_error!(
                        EntityTooLarge,
                        "the file is larger than the policy's maximum of {max} bytes"
                    ));
                }
                true
            }
        };
        if !holds {
            return Err(denied(&format!("Policy Condition failed: {condition:?}")));
        }
    }
    // What says who has signed is judged with the signature.
    let of_signature = ["policy", "signature", "awsaccesskeyid", "x-amz-signature"];
    let of_signer = ["x-amz-credential", "x-amz-algorithm", "x-amz-date", "submit"];
    let is_free = |name: &str| {
        of_signature.contains(&name) || of_signer.contains(&name) || name.starts_with("x-ignore-")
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
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_for_a_bucket() {
        let form = "--x\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\n\r\n--x--";
        let fields = Fields::parse(form.into(), "x").unwrap();
        let eq =
            |value: &str| PostPolicyCondition::Eq { field: "bucket".into(), value: value.into() };
        let starts = |prefix: &str| PostPolicyCondition::StartsWith {
            field: "bucket".into(),
            prefix: prefix.into(),
        };
        assert!(check(&[eq("b")], &fields, "b").is_ok());
        assert!(check(&[starts("b")], &fields, "b").is_ok());
        for bad in [vec![], vec![eq("c")], vec![starts("")]] {
            assert!(check(&bad, &fields, "b").is_err(), "{bad:?}");
        }
    }
}
