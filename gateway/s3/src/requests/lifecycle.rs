//! The lifecycle configuration of a bucket.

use super::settings::{get, keep, set};
use crate::access::Asker;
use crate::gateway::Inner;
use crate::version::{time, to_ms};
use crate::{lifecycle, settings};
use nacre_bucket::LIFECYCLE;
use s3s::dto::*;
use s3s::{S3Result, s3_error};

/// S3's default, which Terraform waits to read back. There are no transitions that it could affect.
const TRANSITION_MINIMUM: &str = TransitionDefaultMinimumObjectSize::ALL_STORAGE_CLASSES_128K;

/// Answers `PutBucketLifecycleConfiguration`: replaces all rules, and names those without an ID.
pub async fn put_bucket_lifecycle_configuration(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketLifecycleConfigurationInput,
) -> S3Result<PutBucketLifecycleConfigurationOutput> {
    let bucket = gateway.bucket(asker).await?;
    if input
        .transition_default_minimum_object_size
        .is_some_and(|size| size.as_str() != TRANSITION_MINIMUM)
    {
        return Err(s3_error!(
            NotImplemented,
            "lifecycle transitions are not supported: leave their minimum object size at {TRANSITION_MINIMUM}"
        ));
    }
    let mut configuration = input
        .lifecycle_configuration
        .ok_or_else(|| s3_error!(MalformedXML, "the request needs a LifecycleConfiguration"))?;
    for (at, rule) in configuration.rules.iter_mut().enumerate() {
        rule.id = rule
            .id
            .take()
            .filter(|id| !id.is_empty())
            .or_else(|| Some(format!("{}-{at}", asker.exchange.id)));
    }
    lifecycle::rules(&configuration)?;
    // s3s writes a time with an offset as if it had none.
    for date in
        configuration.rules.iter_mut().filter_map(|rule| rule.expiration.as_mut()?.date.as_mut())
    {
        *date = time(to_ms(date));
    }
    gateway.require_level("a lifecycle configuration").await?;
    keep(gateway, &bucket, LIFECYCLE, Some(settings::write(&configuration)?)).await?;
    let minimum = TransitionDefaultMinimumObjectSize::from_static(TRANSITION_MINIMUM);
    Ok(PutBucketLifecycleConfigurationOutput {
        transition_default_minimum_object_size: Some(minimum),
    })
}

/// Answers `GetBucketLifecycleConfiguration`.
pub async fn get_bucket_lifecycle_configuration(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketLifecycleConfigurationInput,
) -> S3Result<GetBucketLifecycleConfigurationOutput> {
    let BucketLifecycleConfiguration { rules } =
        get(gateway, asker, LIFECYCLE, "NoSuchLifecycleConfiguration").await?;
    let minimum = TransitionDefaultMinimumObjectSize::from_static(TRANSITION_MINIMUM);
    Ok(GetBucketLifecycleConfigurationOutput {
        rules: Some(rules),
        transition_default_minimum_object_size: Some(minimum),
    })
}

/// Answers `DeleteBucketLifecycle`.
pub async fn delete_bucket_lifecycle(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketLifecycleInput,
) -> S3Result<DeleteBucketLifecycleOutput> {
    set(gateway, asker, LIFECYCLE, None).await?;
    Ok(DeleteBucketLifecycleOutput::default())
}
