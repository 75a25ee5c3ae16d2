//! Which requests there are, and what they share.

use crate::config::Config;
use crate::requests::{
    acls, buckets, copy, delete, get, list, locks, put, settings, tags, uploads,
};
use crate::seal::Seal;
use nacre_bucket::Store;
use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result, s3_error};
use send_wrapper::SendWrapper;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A body takes at most so much memory on its way, in MiB: pieces that are being written or read.
const BODY_MIB_MAX: u64 = 16;

/// Names a request to whoever asks about it: in its answer, and in the log.
#[derive(Clone)]
pub struct RequestId(pub String);

/// What s3s calls. It stays on the thread of the store.
#[derive(Clone)]
pub struct Gateway(Arc<SendWrapper<Rc<Inner>>>);

/// What all requests of one server share: the buckets, the seal of secrets, and the memory for
/// bodies.
pub struct Inner {
    pub store: Store,
    pub seal: Seal,
    /// Accounts of access keys that were used.
    pub accounts: RefCell<HashMap<String, String>>,
    bodies: Arc<Semaphore>,
    pub config: Config,
}

impl Gateway {
    /// A gateway that belongs to the calling thread: using it on another one panics.
    pub fn new(store: Store, seal: Seal, config: &Config) -> Gateway {
        let inner = Inner {
            store,
            seal,
            accounts: RefCell::default(),
            bodies: Arc::new(Semaphore::new(config.bodies_mib_max)),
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
    /// A share of the memory that bodies may take.
    pub async fn room(&self, bytes: u64) -> S3Result<OwnedSemaphorePermit> {
        let mib = (bytes >> 20).clamp(1, BODY_MIB_MAX) as u32;
        let room = self.bodies.clone().acquire_many_owned(mib);
        match tokio::time::timeout(self.config.patience, room).await {
            Ok(Ok(room)) => Ok(room),
            _ => Err(s3_error!(SlowDown, "too many concurrent transfers; retry later")),
        }
    }
}

macro_rules! requests {
    ($($name:ident in $module:ident: $input:ident -> $output:ident,)*) => {
        #[async_trait::async_trait]
        impl S3 for Gateway {
            $(async fn $name(
                &self,
                request: S3Request<$input>,
            ) -> S3Result<S3Response<$output>> {
                let inner = self.inner();
                let id = request.extensions.get::<RequestId>().cloned();
                let answer = async move { $module::$name(&inner, request).await };
                SendWrapper::new(answer).await.map_err(|mut error| {
                    if let Some(RequestId(id)) = id {
                        error.set_request_id(id);
                    }
                    error
                })
            })*
        }
    };
}

// Everything else is answered with 501.
requests! {
    create_bucket in buckets: CreateBucketInput -> CreateBucketOutput,
    delete_bucket in buckets: DeleteBucketInput -> DeleteBucketOutput,
    head_bucket in buckets: HeadBucketInput -> HeadBucketOutput,
    list_buckets in buckets: ListBucketsInput -> ListBucketsOutput,
    get_bucket_location in buckets: GetBucketLocationInput -> GetBucketLocationOutput,
    get_bucket_versioning in buckets: GetBucketVersioningInput -> GetBucketVersioningOutput,
    put_bucket_versioning in buckets: PutBucketVersioningInput -> PutBucketVersioningOutput,
    get_bucket_acl in acls: GetBucketAclInput -> GetBucketAclOutput,
    put_bucket_acl in acls: PutBucketAclInput -> PutBucketAclOutput,
    get_object_acl in acls: GetObjectAclInput -> GetObjectAclOutput,
    put_object_acl in acls: PutObjectAclInput -> PutObjectAclOutput,
    get_bucket_policy in settings: GetBucketPolicyInput -> GetBucketPolicyOutput,
    put_bucket_policy in settings: PutBucketPolicyInput -> PutBucketPolicyOutput,
    delete_bucket_policy in settings: DeleteBucketPolicyInput -> DeleteBucketPolicyOutput,
    get_bucket_policy_status in settings:
        GetBucketPolicyStatusInput -> GetBucketPolicyStatusOutput,
    get_bucket_cors in settings: GetBucketCorsInput -> GetBucketCorsOutput,
    put_bucket_cors in settings: PutBucketCorsInput -> PutBucketCorsOutput,
    delete_bucket_cors in settings: DeleteBucketCorsInput -> DeleteBucketCorsOutput,
    get_bucket_tagging in settings: GetBucketTaggingInput -> GetBucketTaggingOutput,
    put_bucket_tagging in settings: PutBucketTaggingInput -> PutBucketTaggingOutput,
    delete_bucket_tagging in settings: DeleteBucketTaggingInput -> DeleteBucketTaggingOutput,
    get_public_access_block in settings: GetPublicAccessBlockInput -> GetPublicAccessBlockOutput,
    put_public_access_block in settings: PutPublicAccessBlockInput -> PutPublicAccessBlockOutput,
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
    list_objects in list: ListObjectsInput -> ListObjectsOutput,
    list_objects_v2 in list: ListObjectsV2Input -> ListObjectsV2Output,
    list_object_versions in list: ListObjectVersionsInput -> ListObjectVersionsOutput,
    put_object in put: PutObjectInput -> PutObjectOutput,
    post_object in put: PostObjectInput -> PostObjectOutput,
    get_object in get: GetObjectInput -> GetObjectOutput,
    head_object in get: HeadObjectInput -> HeadObjectOutput,
    get_object_attributes in get: GetObjectAttributesInput -> GetObjectAttributesOutput,
    copy_object in copy: CopyObjectInput -> CopyObjectOutput,
    delete_object in delete: DeleteObjectInput -> DeleteObjectOutput,
    delete_objects in delete: DeleteObjectsInput -> DeleteObjectsOutput,
    get_object_tagging in tags: GetObjectTaggingInput -> GetObjectTaggingOutput,
    put_object_tagging in tags: PutObjectTaggingInput -> PutObjectTaggingOutput,
    delete_object_tagging in tags: DeleteObjectTaggingInput -> DeleteObjectTaggingOutput,
    create_multipart_upload in uploads: CreateMultipartUploadInput -> CreateMultipartUploadOutput,
    upload_part in uploads: UploadPartInput -> UploadPartOutput,
    upload_part_copy in copy: UploadPartCopyInput -> UploadPartCopyOutput,
    complete_multipart_upload in uploads:
        CompleteMultipartUploadInput -> CompleteMultipartUploadOutput,
    abort_multipart_upload in uploads: AbortMultipartUploadInput -> AbortMultipartUploadOutput,
    list_parts in uploads: ListPartsInput -> ListPartsOutput,
    list_multipart_uploads in uploads: ListMultipartUploadsInput -> ListMultipartUploadsOutput,
}
