//! What requests do, in the words of policies and of ACLs.

use nacre_bucket::Right;

macro_rules! actions {
    ($($name:ident $(: $right:ident)?,)*) => {
        /// What a request needs the right for, named as in AWS's policies.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Action {
            $($name,)*
        }

        impl Action {
            pub const ALL: &[Action] = &[$(Action::$name,)*];

            /// As in policies.
            pub fn name(self) -> &'static str {
                match self {
                    $(Action::$name => concat!("s3:", stringify!($name)),)*
                }
            }

            /// What an ACL has to grant for it. `None`: no ACL can.
            pub fn right(self) -> Option<Right> {
                match self {
                    $(Action::$name => None$(.or(Some(Right::$right)))?,)*
                }
            }
        }
    };
}

actions! {
    ListBucket: Read,
    ListBucketVersions: Read,
    ListBucketMultipartUploads: Read,
    PutObject: Write,
    DeleteObject: Write,
    AbortMultipartUpload: Write,
    GetObject: Read,
    GetObjectVersion: Read,
    GetObjectAttributes: Read,
    GetObjectVersionAttributes: Read,
    GetObjectAcl: ReadAcl,
    GetObjectVersionAcl: ReadAcl,
    PutObjectAcl: WriteAcl,
    PutObjectVersionAcl: WriteAcl,
    GetBucketAcl: ReadAcl,
    PutBucketAcl: WriteAcl,
    DeleteObjectVersion,
    ListMultipartUploadParts,
    GetObjectTagging,
    GetObjectVersionTagging,
    PutObjectTagging,
    PutObjectVersionTagging,
    DeleteObjectTagging,
    DeleteObjectVersionTagging,
    GetObjectRetention,
    PutObjectRetention,
    GetObjectLegalHold,
    PutObjectLegalHold,
    BypassGovernanceRetention,
    ListAllMyBuckets,
    CreateBucket,
    DeleteBucket,
    GetBucketLocation,
    GetBucketVersioning,
    PutBucketVersioning,
    GetBucketPolicy,
    PutBucketPolicy,
    DeleteBucketPolicy,
    GetBucketPolicyStatus,
    GetBucketCORS,
    PutBucketCORS,
    GetBucketTagging,
    PutBucketTagging,
    TagResource,
    GetBucketPublicAccessBlock,
    PutBucketPublicAccessBlock,
    GetBucketOwnershipControls,
    PutBucketOwnershipControls,
    GetBucketObjectLockConfiguration,
    PutBucketObjectLockConfiguration,
    GetEncryptionConfiguration,
    PutEncryptionConfiguration,
    GetLifecycleConfiguration,
    PutLifecycleConfiguration,
    GetReplicationConfiguration,
    PutReplicationConfiguration,
    ReplicateObject,
    ReplicateDelete,
    ReplicateTags,
    GetBucketNotification,
    PutBucketNotification,
    GetBucketWebsite,
    PutBucketWebsite,
    DeleteBucketWebsite,
}

impl Action {
    /// The same with a version that the request names: a right of its own.
    pub fn of_version(self) -> Action {
        match self {
            Action::GetObject => Action::GetObjectVersion,
            Action::GetObjectAttributes => Action::GetObjectVersionAttributes,
            Action::GetObjectAcl => Action::GetObjectVersionAcl,
            Action::PutObjectAcl => Action::PutObjectVersionAcl,
            Action::GetObjectTagging => Action::GetObjectVersionTagging,
            Action::PutObjectTagging => Action::PutObjectVersionTagging,
            Action::DeleteObjectTagging => Action::DeleteObjectVersionTagging,
            Action::DeleteObject => Action::DeleteObjectVersion,
            other => other,
        }
    }

    /// What a bucket's owner decides, whoever owns the object.
    pub fn is_of_lock(self) -> bool {
        use Action::{
            GetObjectLegalHold, GetObjectRetention, PutObjectLegalHold, PutObjectRetention,
        };
        matches!(
            self,
            GetObjectLegalHold | GetObjectRetention | PutObjectLegalHold | PutObjectRetention
        )
    }

    /// An owner can always mend the policy with which he has shut himself out.
    pub fn is_of_policy(self) -> bool {
        use Action::{DeleteBucketPolicy, GetBucketPolicy, PutBucketPolicy};
        matches!(self, GetBucketPolicy | PutBucketPolicy | DeleteBucketPolicy)
    }
}
