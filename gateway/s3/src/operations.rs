//! Every operation that the gateway serves: how a request selects it, the right that it needs, and
//! the query parameters and headers that it takes. `screen.rs` refuses everything else.

mod screen;
#[cfg(test)]
mod tests;

pub use screen::{find, screen};

use crate::access::Action;

/// What an operation's path names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    Service,
    Bucket,
    Object,
}

/// What an operation's request body is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Body {
    Empty,
    /// XML or JSON of at most 1 MiB.
    Document,
    /// XML of at most 8 MiB: 1,000 escaped keys, or 10,000 parts.
    List,
    /// An object or a part.
    Content,
    /// `multipart/form-data` with a file.
    Form,
}

type Names = &'static [&'static str];

/// One row of the table.
#[derive(Debug)]
pub struct Operation {
    /// As in AWS's API reference.
    pub name: &'static str,
    pub method: &'static str,
    pub scope: Scope,
    /// Query parameters that select it. `x-amz-copy-source` selects the two copies.
    pub selectors: Names,
    pub action: Action,
    pub body: Body,
    pub query: Names,
    /// Headers that it acts on. A name that ends with `-` is a prefix.
    pub headers: &'static [Names],
}

/// Headers of every operation. They sign or frame the request, or have no effect on its result.
const COMMON: Names = &[
    "x-amz-api-version",
    "x-amz-cf-id",
    "x-amz-content-sha256",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-expected-bucket-owner",
    "x-amz-request-payer",
    "x-amz-security-token",
    "x-amz-te",
    "x-amz-user-agent",
];
/// Standard headers that change what a request does, and so need an entry like `x-amz-*`.
const STANDARD: Names =
    &["content-range", "if-match", "if-modified-since", "if-none-match", "if-unmodified-since"];

const CHECKSUMS: Names = &[
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-trailer",
];
const ACL: Names = &[
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
];
const TAGGING: Names = &["x-amz-tagging"];
const METADATA: Names = &["x-amz-meta-", "x-amz-storage-class", "x-amz-website-redirect-location"];
const RETENTION: Names = &["x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date"];
const LEGAL_HOLD: Names = &["x-amz-object-lock-legal-hold"];
const SSE: Names = &[
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-server-side-encryption-context",
];
const SSE_C: Names = &[
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
const SOURCE: Names = &[
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
    "x-amz-source-expected-bucket-owner",
];
const SOURCE_RANGE: Names = &["x-amz-copy-source-range"];
const DIRECTIVES: Names = &["x-amz-metadata-directive", "x-amz-tagging-directive"];
/// Objects have no annotations, so copying them and leaving them out are the same.
const ANNOTATIONS: Names = &["x-amz-annotation-directive", "x-amz-object-annotation-directive"];
const ALGORITHM: Names = &["x-amz-checksum-algorithm"];
const CHECKSUM_TYPE: Names = &["x-amz-checksum-type"];
const TOTAL_SIZE: Names = &["x-amz-mp-object-size"];
const IF_ETAG: Names = &["if-match", "if-none-match"];
const IF_SAME: Names = &["if-match", "x-amz-if-match-last-modified-time", "x-amz-if-match-size"];
const READING: Names = &["if-modified-since", "if-unmodified-since", "x-amz-checksum-mode"];
const ATTRIBUTES: Names =
    &["x-amz-max-parts", "x-amz-object-attributes", "x-amz-part-number-marker"];
const BYPASS: Names = &["x-amz-bypass-governance-retention"];
const NEW_BUCKET: Names = &["x-amz-bucket-object-lock-enabled", "x-amz-object-ownership"];
/// It asks for the status of restores from archives, of which there are none.
const RESTORES: Names = &["x-amz-optional-object-attributes"];
/// AWS no longer requires the token.
const LOCK_TOKEN: Names = &["x-amz-bucket-object-lock-token"];
const REPLICA: Names = &[crate::replication::REPLICA, crate::replication::CHANGED];
/// No test event is ever sent.
const NO_TEST_EVENT: Names = &["x-amz-skip-destination-validation"];
const SELF_ACCESS: Names = &["x-amz-confirm-remove-self-bucket-access"];
const TRANSITIONS: Names = &["x-amz-transition-default-minimum-object-size"];

/// The rights that headers need on a request that creates an object, besides `s3:PutObject`.
pub const HEADER_RIGHTS: [(Names, Action); 4] = [
    (ACL, Action::PutObjectAcl),
    (TAGGING, Action::PutObjectTagging),
    (RETENTION, Action::PutObjectRetention),
    (LEGAL_HOLD, Action::PutObjectLegalHold),
];

/// Headers of `CreateMultipartUpload` that some clients repeat with each part and at completion.
/// They took effect when the upload began.
const REPEATED: [Names; 5] = [ACL, TAGGING, METADATA, ALGORITHM, CHECKSUM_TYPE];

/// Query parameters that replace headers of the reply.
pub const OVERRIDES: Names = &[
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
];

macro_rules! operations {
    ($($name:ident $method:ident $scope:ident [$($selector:literal)*] $action:ident $body:ident
        [$($query:literal)*] [$($headers:ident)*];)*) => {
        const ALL: &[Operation] = &[$(Operation {
            name: stringify!($name),
            method: stringify!($method),
            scope: Scope::$scope,
            selectors: &[$($selector),*],
            action: Action::$action,
            body: Body::$body,
            query: &[$($query),*],
            headers: &[$($headers),*],
        },)*];
    };
}

// Name, method, path, selectors, right, body, query parameters, headers.
operations! {
    ListBuckets GET Service [] ListAllMyBuckets Empty
        ["bucket-region" "continuation-token" "max-buckets" "prefix"] [];

    CreateBucket PUT Bucket [] CreateBucket Document [] [ACL NEW_BUCKET CHECKSUMS];
    DeleteBucket DELETE Bucket [] DeleteBucket Empty [] [];
    HeadBucket HEAD Bucket [] ListBucket Empty [] [];
    GetBucketLocation GET Bucket ["location"] GetBucketLocation Empty [] [];
    GetBucketVersioning GET Bucket ["versioning"] GetBucketVersioning Empty [] [];
    PutBucketVersioning PUT Bucket ["versioning"] PutBucketVersioning Document [] [CHECKSUMS];
    GetBucketAcl GET Bucket ["acl"] GetBucketAcl Empty [] [];
    PutBucketAcl PUT Bucket ["acl"] PutBucketAcl Document [] [ACL CHECKSUMS];
    GetBucketPolicy GET Bucket ["policy"] GetBucketPolicy Empty [] [];
    PutBucketPolicy PUT Bucket ["policy"] PutBucketPolicy Document [] [CHECKSUMS SELF_ACCESS];
    DeleteBucketPolicy DELETE Bucket ["policy"] DeleteBucketPolicy Empty [] [];
    GetBucketPolicyStatus GET Bucket ["policyStatus"] GetBucketPolicyStatus Empty [] [];
    GetBucketCors GET Bucket ["cors"] GetBucketCORS Empty [] [];
    PutBucketCors PUT Bucket ["cors"] PutBucketCORS Document [] [CHECKSUMS];
    DeleteBucketCors DELETE Bucket ["cors"] PutBucketCORS Empty [] [];
    GetBucketTagging GET Bucket ["tagging"] GetBucketTagging Empty [] [];
    PutBucketTagging PUT Bucket ["tagging"] PutBucketTagging Document [] [CHECKSUMS];
    DeleteBucketTagging DELETE Bucket ["tagging"] PutBucketTagging Empty [] [];
    GetPublicAccessBlock GET Bucket ["publicAccessBlock"] GetBucketPublicAccessBlock Empty [] [];
    PutPublicAccessBlock PUT Bucket ["publicAccessBlock"] PutBucketPublicAccessBlock Document
        [] [CHECKSUMS];
    DeletePublicAccessBlock DELETE Bucket ["publicAccessBlock"] PutBucketPublicAccessBlock Empty
        [] [];
    GetBucketOwnershipControls GET Bucket ["ownershipControls"] GetBucketOwnershipControls Empty
        [] [];
    PutBucketOwnershipControls PUT Bucket ["ownershipControls"] PutBucketOwnershipControls Document
        [] [CHECKSUMS];
    DeleteBucketOwnershipControls DELETE Bucket ["ownershipControls"] PutBucketOwnershipControls
        Empty [] [];
    GetObjectLockConfiguration GET Bucket ["object-lock"] GetBucketObjectLockConfiguration Empty
        [] [];
    PutObjectLockConfiguration PUT Bucket ["object-lock"] PutBucketObjectLockConfiguration Document
        [] [CHECKSUMS LOCK_TOKEN];
    GetBucketEncryption GET Bucket ["encryption"] GetEncryptionConfiguration Empty [] [];
    PutBucketEncryption PUT Bucket ["encryption"] PutEncryptionConfiguration Document
        [] [CHECKSUMS];
    DeleteBucketEncryption DELETE Bucket ["encryption"] PutEncryptionConfiguration Empty [] [];
    GetBucketLifecycleConfiguration GET Bucket ["lifecycle"] GetLifecycleConfiguration Empty [] [];
    PutBucketLifecycleConfiguration PUT Bucket ["lifecycle"] PutLifecycleConfiguration Document
        [] [CHECKSUMS TRANSITIONS];
    DeleteBucketLifecycle DELETE Bucket ["lifecycle"] PutLifecycleConfiguration Empty [] [];
    GetBucketReplication GET Bucket ["replication"] GetReplicationConfiguration Empty [] [];
    PutBucketReplication PUT Bucket ["replication"] PutReplicationConfiguration Document []
        [CHECKSUMS LOCK_TOKEN];
    DeleteBucketReplication DELETE Bucket ["replication"] PutReplicationConfiguration Empty [] [];

    GetBucketNotificationConfiguration GET Bucket ["notification"] GetBucketNotification Empty [] [];
    PutBucketNotificationConfiguration PUT Bucket ["notification"] PutBucketNotification Document [] [CHECKSUMS NO_TEST_EVENT];
    GetBucketWebsite GET Bucket ["website"] GetBucketWebsite Empty [] [];
    PutBucketWebsite PUT Bucket ["website"] PutBucketWebsite Document [] [CHECKSUMS];
    DeleteBucketWebsite DELETE Bucket ["website"] DeleteBucketWebsite Empty [] [];
    ListObjects GET Bucket [] ListBucket Empty
        ["delimiter" "encoding-type" "marker" "max-keys" "prefix"] [RESTORES];
    ListObjectsV2 GET Bucket ["list-type"] ListBucket Empty
        ["continuation-token" "delimiter" "encoding-type" "fetch-owner" "max-keys" "prefix"
         "start-after"] [RESTORES];
    ListObjectVersions GET Bucket ["versions"] ListBucketVersions Empty
        ["delimiter" "encoding-type" "key-marker" "max-keys" "prefix" "version-id-marker"]
        [RESTORES];
    ListMultipartUploads GET Bucket ["uploads"] ListBucketMultipartUploads Empty
        ["delimiter" "encoding-type" "key-marker" "max-uploads" "prefix" "upload-id-marker"] [];
    DeleteObjects POST Bucket ["delete"] DeleteObject List [] [BYPASS CHECKSUMS];
    PostObject POST Bucket [] PutObject Form
        [] [ACL TAGGING METADATA RETENTION LEGAL_HOLD SSE SSE_C CHECKSUMS ALGORITHM];

    PutObject PUT Object [] PutObject Content
        []
        [ACL TAGGING METADATA RETENTION LEGAL_HOLD SSE SSE_C CHECKSUMS ALGORITHM IF_ETAG REPLICA];
    CopyObject PUT Object ["x-amz-copy-source"] PutObject Empty
        [] [ACL TAGGING METADATA RETENTION LEGAL_HOLD SSE SSE_C SOURCE DIRECTIVES ALGORITHM
            IF_ETAG ANNOTATIONS];
    GetObject GET Object [] GetObject Empty ["partNumber" "versionId"] [IF_ETAG READING SSE_C];
    HeadObject HEAD Object [] GetObject Empty ["partNumber" "versionId"] [IF_ETAG READING SSE_C];
    GetObjectAttributes GET Object ["attributes"] GetObjectAttributes Empty
        ["versionId"] [ATTRIBUTES SSE_C];
    DeleteObject DELETE Object [] DeleteObject Empty ["versionId"] [BYPASS IF_SAME REPLICA];
    GetObjectAcl GET Object ["acl"] GetObjectAcl Empty ["versionId"] [];
    PutObjectAcl PUT Object ["acl"] PutObjectAcl Document ["versionId"] [ACL CHECKSUMS];
    GetObjectTagging GET Object ["tagging"] GetObjectTagging Empty ["versionId"] [];
    PutObjectTagging PUT Object ["tagging"] PutObjectTagging Document ["versionId"]
        [CHECKSUMS REPLICA];
    DeleteObjectTagging DELETE Object ["tagging"] DeleteObjectTagging Empty ["versionId"] [];
    GetObjectRetention GET Object ["retention"] GetObjectRetention Empty ["versionId"] [];
    PutObjectRetention PUT Object ["retention"] PutObjectRetention Document
        ["versionId"] [BYPASS CHECKSUMS REPLICA];
    GetObjectLegalHold GET Object ["legal-hold"] GetObjectLegalHold Empty ["versionId"] [];
    PutObjectLegalHold PUT Object ["legal-hold"] PutObjectLegalHold Document
        ["versionId"] [CHECKSUMS REPLICA];

    CreateMultipartUpload POST Object ["uploads"] PutObject Empty
        [] [ACL TAGGING METADATA RETENTION LEGAL_HOLD SSE SSE_C ALGORITHM CHECKSUM_TYPE];
    UploadPart PUT Object ["partNumber" "uploadId"] PutObject Content [] [CHECKSUMS SSE SSE_C];
    UploadPartCopy PUT Object ["partNumber" "uploadId" "x-amz-copy-source"] PutObject Empty
        [] [SOURCE SOURCE_RANGE SSE SSE_C];
    CompleteMultipartUpload POST Object ["uploadId"] PutObject List
        [] [CHECKSUMS CHECKSUM_TYPE TOTAL_SIZE IF_ETAG SSE SSE_C REPLICA];
    AbortMultipartUpload DELETE Object ["uploadId"] AbortMultipartUpload Empty [] [];
    ListParts GET Object ["uploadId"] ListMultipartUploadParts Empty
        ["max-parts" "part-number-marker"] [SSE_C];
}

/// A request to STS or IAM as policy conditions see it. It is not routed by the table, and its `action` is
/// not checked.
pub const ASSUME_ROLE: &Operation = &Operation {
    name: "AssumeRole",
    method: "POST",
    scope: Scope::Service,
    selectors: &[],
    action: Action::ListAllMyBuckets,
    body: Body::Document,
    query: &[],
    headers: &[],
};

/// The parameters and headers that select an operation.
pub fn selectors() -> impl Iterator<Item = &'static str> {
    ALL.iter().flat_map(|operation| operation.selectors).copied()
}

/// The action that an operation such as `HeadObject` needs.
pub fn action_of(name: &str) -> Option<Action> {
    ALL.iter().find(|operation| operation.name == name).map(|operation| operation.action)
}

/// The simplest operation that needs an action.
pub fn plainest(action: Action) -> &'static Operation {
    ALL.iter()
        .filter(|it| it.action == action)
        .min_by_key(|it| it.selectors.len())
        .unwrap_or(ASSUME_ROLE)
}

fn is_among(names: Names, header: &str) -> bool {
    names.iter().any(|name| *name == header || name.ends_with('-') && header.starts_with(name))
}

impl Operation {
    pub fn takes_header(&self, name: &str) -> bool {
        is_among(COMMON, name) || self.headers.iter().any(|names| is_among(names, name))
    }

    pub fn takes_query(&self, name: &str) -> bool {
        self.selectors.contains(&name)
            || self.query.contains(&name)
            || self.reads_content() && OVERRIDES.contains(&name)
    }

    /// `GetObject` or `HeadObject`.
    pub fn reads_content(&self) -> bool {
        self.action == Action::GetObject
    }

    /// An object exists once it has succeeded.
    pub fn creates_object(&self) -> bool {
        self.action == Action::PutObject
            && !self.selectors.iter().any(|name| matches!(*name, "uploads" | "partNumber"))
    }

    /// It continues a multipart upload.
    pub fn continues_upload(&self) -> bool {
        self.action == Action::PutObject && self.selectors.contains(&"uploadId")
    }
}
