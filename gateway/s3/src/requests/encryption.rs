//! The default encryption of a bucket.

use super::settings::{get, keep, set};
use crate::access::Asker;
use crate::gateway::Inner;
use crate::settings::{self, ENCRYPTION};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

/// The one rule that a configuration must have.
pub fn default_of(
    configuration: &ServerSideEncryptionConfiguration,
) -> S3Result<&ServerSideEncryptionByDefault> {
    if configuration.rules.iter().any(|rule| rule.blocked_encryption_types.is_some()) {
        return Err(s3_error!(MalformedXML, "BlockedEncryptionTypes is not supported: remove it"));
    }
    let [ServerSideEncryptionRule { apply_server_side_encryption_by_default: Some(default), .. }] =
        &configuration.rules[..]
    else {
        return Err(s3_error!(
            MalformedXML,
            "the configuration must have one Rule, with ApplyServerSideEncryptionByDefault"
        ));
    };
    if !matches!(default.sse_algorithm.as_str(), "AES256" | "aws:kms" | "aws:kms:dsse") {
        return Err(s3_error!(MalformedXML, "SSEAlgorithm must be AES256 or aws:kms"));
    }
    Ok(default)
}

/// Answers `PutBucketEncryption`. The key must be usable now. Existing objects stay as they are.
pub async fn put_bucket_encryption(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketEncryptionInput,
) -> S3Result<PutBucketEncryptionOutput> {
    let (bucket, configuration) =
        (gateway.bucket(asker).await?, &input.server_side_encryption_configuration);
    let default = default_of(configuration)?;
    let key_id = default.kms_master_key_id.as_deref().unwrap_or_default();
    gateway.master_protection(default.sse_algorithm.as_str(), key_id, String::new()).await?;
    keep(gateway, &bucket, ENCRYPTION, Some(settings::write(configuration)?)).await?;
    Ok(PutBucketEncryptionOutput::default())
}

/// Answers `GetBucketEncryption`.
pub async fn get_bucket_encryption(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketEncryptionInput,
) -> S3Result<GetBucketEncryptionOutput> {
    let found =
        get(gateway, asker, ENCRYPTION, "ServerSideEncryptionConfigurationNotFoundError").await?;
    Ok(GetBucketEncryptionOutput { server_side_encryption_configuration: Some(found) })
}

/// Answers `DeleteBucketEncryption`.
pub async fn delete_bucket_encryption(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketEncryptionInput,
) -> S3Result<DeleteBucketEncryptionOutput> {
    set(gateway, asker, ENCRYPTION, None).await?;
    Ok(DeleteBucketEncryptionOutput::default())
}
