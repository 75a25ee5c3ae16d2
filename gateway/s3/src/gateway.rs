//! Connects s3s to the handlers, and holds what they share.

use crate::access::Asker;
use crate::auth::Accounts;
use crate::config::Config;
use crate::encryption::MasterKeys;
use crate::error::{internal, printable};
use crate::requests::{
    acls, buckets, complete, copy, delete, encryption, get, lifecycle, list, locks, put,
    replication, settings, tags, uploads,
};
use crate::seal::Seal;
use crate::shared::SharedState;
use crate::{events, website};
use nacre_bucket::Store;
use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result};
use send_wrapper::SendWrapper;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

/// What s3s calls. It stays on the thread of the store.
#[derive(Clone)]
pub struct Gateway(Arc<SendWrapper<Rc<Inner>>>);

/// What all requests of one worker share.
pub struct Inner {
    pub store: Store,
    /// With the time at which it was read.
    pub seal: RefCell<(std::time::Instant, Rc<Seal>)>,
    pub accounts: Accounts,
    pub iam_turns: crate::iam::Turns,
    pub directories: Rc<crate::auth::Directories>,
    /// By the names of their issuers.
    pub providers: RefCell<HashMap<String, Rc<nacre_openid::Provider>>>,
    pub master_keys: MasterKeys,
    /// Parsed lifecycle rules, by the setting that holds them.
    pub lifecycles: RefCell<HashMap<String, Rc<Vec<nacre_bucket::LifecycleRule>>>>,
    pub state: Arc<SharedState>,
    pub config: Config,
}

impl Gateway {
    /// A gateway that belongs to the calling thread: using it on another one panics.
    pub fn new(store: Store, seal: Seal, config: &Config, state: Arc<SharedState>) -> Gateway {
        let inner = Inner {
            master_keys: MasterKeys::new(store.clone()),
            store,
            seal: RefCell::new((std::time::Instant::now(), Rc::new(seal))),
            accounts: Accounts::default(),
            iam_turns: Default::default(),
            directories: Rc::default(),
            providers: RefCell::default(),
            lifecycles: RefCell::default(),
            state,
            config: config.clone(),
        };
        Gateway(Arc::new(SendWrapper::new(Rc::new(inner))))
    }

    /// The shared state, for a request to hold while it runs. Panics on any thread but the store's.
    pub fn inner(&self) -> Rc<Inner> {
        Rc::clone(&self.0)
    }
}

impl Inner {
    pub async fn integrations(&self) -> S3Result<crate::teams::Integrations> {
        let seal = self.current_seal(false).await?;
        crate::teams::Integrations::load(&self.store, Some(&seal))
            .await
            .map_err(crate::error::to_s3)
    }

    pub fn now_ms(&self) -> u64 {
        self.store.pool().cluster().wall_ms()
    }
}

/// The sender of a request, if s3s has chosen the same operation as the table.
fn asker_of<T>(request: &S3Request<T>, input: &str) -> S3Result<Rc<Asker>> {
    let asker = request.extensions.get::<SendWrapper<Rc<Asker>>>();
    let asker = asker.filter(|asker| input.strip_suffix("Input") == Some(asker.operation.name));
    asker
        .map(|asker| Rc::clone(asker))
        .ok_or_else(|| internal(&format!("a request was misrouted to {input}")))
}

/// `#[inline]` leaves the code of a `control` request to the crate that starts the server, which a
/// development build does not optimize.
///
/// An output that can quote keys or other text of users is followed by brackets. It is written by
/// `Asker::reply_with`, and s3s gets only the fields in the brackets, which are headers.
macro_rules! requests {
    (data { $($data:tt)* } control {
        $($name:ident in $module:ident: $input:ident -> $output:ident $([$($header:ident)*])?,)*
    }) => {
        requests! { $($data)* $(#[inline] $name in $module: $input -> $output $([$($header)*])?,)* }
    };
    ($(
        $(#[$place:meta])? $name:ident in $module:ident:
            $input:ident -> $output:ident $([$($header:ident)*])?,
    )*) => {
        #[async_trait::async_trait]
        impl S3 for Gateway {
            $($(#[$place])? async fn $name(
                &self,
                request: S3Request<$input>,
            ) -> S3Result<S3Response<$output>> {
                SendWrapper::new(async move {
                    let (inner, asker) = (self.inner(), asker_of(&request, stringify!($input))?);
                    let output = $module::$name(&inner, &asker, request.input).await;
                    let output = output.map_err(printable)?;
                    $(
                        asker.reply_with(&output)?;
                        let output = $output { $($header: output.$header,)* ..$output::default() };
                    )?
                    Ok(S3Response::new(output))
                })
                .await
            })*
        }
    };
}

requests! {
    data {
        list_objects in list: ListObjectsInput -> ListObjectsOutput [],
        list_objects_v2 in list: ListObjectsV2Input -> ListObjectsV2Output [],
        list_object_versions in list: ListObjectVersionsInput -> ListObjectVersionsOutput,
        put_object in put: PutObjectInput -> PutObjectOutput,
        get_object in get: GetObjectInput -> GetObjectOutput,
        head_object in get: HeadObjectInput -> HeadObjectOutput,
        copy_object in copy: CopyObjectInput -> CopyObjectOutput,
        delete_object in delete: DeleteObjectInput -> DeleteObjectOutput,
        delete_objects in delete: DeleteObjectsInput -> DeleteObjectsOutput [],
        upload_part in uploads: UploadPartInput -> UploadPartOutput,
        upload_part_copy in copy: UploadPartCopyInput -> UploadPartCopyOutput,
        complete_multipart_upload in complete:
            CompleteMultipartUploadInput -> CompleteMultipartUploadOutput [version_id],
    }
    control {
        create_bucket in buckets: CreateBucketInput -> CreateBucketOutput,
        delete_bucket in buckets: DeleteBucketInput -> DeleteBucketOutput,
        head_bucket in buckets: HeadBucketInput -> HeadBucketOutput,
        list_buckets in buckets: ListBucketsInput -> ListBucketsOutput [],
        get_bucket_location in buckets: GetBucketLocationInput -> GetBucketLocationOutput,
        get_bucket_versioning in buckets: GetBucketVersioningInput -> GetBucketVersioningOutput,
        put_bucket_versioning in buckets: PutBucketVersioningInput -> PutBucketVersioningOutput,
        get_bucket_acl in acls: GetBucketAclInput -> GetBucketAclOutput [],
        put_bucket_acl in acls: PutBucketAclInput -> PutBucketAclOutput,
        get_object_acl in acls: GetObjectAclInput -> GetObjectAclOutput [],
        put_object_acl in acls: PutObjectAclInput -> PutObjectAclOutput,
        get_bucket_policy in settings: GetBucketPolicyInput -> GetBucketPolicyOutput,
        put_bucket_policy in settings: PutBucketPolicyInput -> PutBucketPolicyOutput,
        delete_bucket_policy in settings: DeleteBucketPolicyInput -> DeleteBucketPolicyOutput,
        get_bucket_policy_status in settings:
            GetBucketPolicyStatusInput -> GetBucketPolicyStatusOutput,
        get_bucket_cors in settings: GetBucketCorsInput -> GetBucketCorsOutput [],
        put_bucket_cors in settings: PutBucketCorsInput -> PutBucketCorsOutput,
        delete_bucket_cors in settings: DeleteBucketCorsInput -> DeleteBucketCorsOutput,
        get_bucket_tagging in settings: GetBucketTaggingInput -> GetBucketTaggingOutput [],
        put_bucket_tagging in settings: PutBucketTaggingInput -> PutBucketTaggingOutput,
        delete_bucket_tagging in settings: DeleteBucketTaggingInput -> DeleteBucketTaggingOutput,
        get_public_access_block in settings:
            GetPublicAccessBlockInput -> GetPublicAccessBlockOutput,
        put_public_access_block in settings:
            PutPublicAccessBlockInput -> PutPublicAccessBlockOutput,
        delete_public_access_block in settings:
            DeletePublicAccessBlockInput -> DeletePublicAccessBlockOutput,
        get_bucket_ownership_controls in settings:
            GetBucketOwnershipControlsInput -> GetBucketOwnershipControlsOutput,
        put_bucket_ownership_controls in settings:
            PutBucketOwnershipControlsInput -> PutBucketOwnershipControlsOutput,
        delete_bucket_ownership_controls in settings:
            DeleteBucketOwnershipControlsInput -> DeleteBucketOwnershipControlsOutput,
        get_object_lock_configuration in locks:
            GetObjectLockConfigurationInput -> GetObjectLockConfigurationOutput,
        put_object_lock_configuration in locks:
            PutObjectLockConfigurationInput -> PutObjectLockConfigurationOutput,
        get_object_retention in locks: GetObjectRetentionInput -> GetObjectRetentionOutput,
        put_object_retention in locks: PutObjectRetentionInput -> PutObjectRetentionOutput,
        get_object_legal_hold in locks: GetObjectLegalHoldInput -> GetObjectLegalHoldOutput,
        put_object_legal_hold in locks: PutObjectLegalHoldInput -> PutObjectLegalHoldOutput,
        get_bucket_encryption in encryption: GetBucketEncryptionInput -> GetBucketEncryptionOutput,
        put_bucket_encryption in encryption: PutBucketEncryptionInput -> PutBucketEncryptionOutput,
        delete_bucket_encryption in encryption:
            DeleteBucketEncryptionInput -> DeleteBucketEncryptionOutput,
        get_bucket_lifecycle_configuration in lifecycle:
            GetBucketLifecycleConfigurationInput -> GetBucketLifecycleConfigurationOutput
                [transition_default_minimum_object_size],
        put_bucket_lifecycle_configuration in lifecycle:
            PutBucketLifecycleConfigurationInput -> PutBucketLifecycleConfigurationOutput,
        delete_bucket_lifecycle in lifecycle:
            DeleteBucketLifecycleInput -> DeleteBucketLifecycleOutput,
        get_bucket_replication in replication:
            GetBucketReplicationInput -> GetBucketReplicationOutput,
        put_bucket_replication in replication:
            PutBucketReplicationInput -> PutBucketReplicationOutput,
        delete_bucket_replication in replication:
            DeleteBucketReplicationInput -> DeleteBucketReplicationOutput,
        get_bucket_notification_configuration in events: GetBucketNotificationConfigurationInput -> GetBucketNotificationConfigurationOutput [],
        put_bucket_notification_configuration in events: PutBucketNotificationConfigurationInput -> PutBucketNotificationConfigurationOutput,
        get_bucket_website in website: GetBucketWebsiteInput -> GetBucketWebsiteOutput [],
        put_bucket_website in website: PutBucketWebsiteInput -> PutBucketWebsiteOutput,
        delete_bucket_website in website: DeleteBucketWebsiteInput -> DeleteBucketWebsiteOutput,
        get_object_attributes in get: GetObjectAttributesInput -> GetObjectAttributesOutput,
        get_object_tagging in tags: GetObjectTaggingInput -> GetObjectTaggingOutput [version_id],
        put_object_tagging in tags: PutObjectTaggingInput -> PutObjectTaggingOutput,
        delete_object_tagging in tags: DeleteObjectTaggingInput -> DeleteObjectTaggingOutput,
        create_multipart_upload in uploads:
            CreateMultipartUploadInput -> CreateMultipartUploadOutput
                [checksum_algorithm checksum_type],
        abort_multipart_upload in uploads: AbortMultipartUploadInput -> AbortMultipartUploadOutput,
        list_parts in uploads: ListPartsInput -> ListPartsOutput [],
        list_multipart_uploads in uploads: ListMultipartUploadsInput -> ListMultipartUploadsOutput [],
    }
}
