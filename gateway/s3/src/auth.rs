//! Who is asking: access keys and the accounts they belong to.

use crate::gateway::{Gateway, Inner};
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use nacre_bucket::Error;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Result, s3_error};
use send_wrapper::SendWrapper;

/// Accounts of keys that are remembered: a key never changes hands.
const KNOWN_MAX: usize = 10_000;
/// Of an unsigned request's XML.
const UNSIGNED_BYTES_MAX: u64 = 32 << 10;

#[async_trait::async_trait]
impl S3Auth for Gateway {
    /// Reads the key each time: one that was removed is of no use from that moment on.
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let inner = self.inner();
        SendWrapper::new(async move { inner.secret(access_key).await }).await
    }
}

/// Strangers come in, too: what they may do is judged where it is known what it is about. By then
/// s3s holds the body, unless it is an object's.
#[async_trait::async_trait]
impl S3Access for Gateway {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let streams = ["PutObject", "UploadPart"].contains(&context.s3_op().name());
        if context.credentials().is_some() || streams {
            return Ok(());
        }
        let headers = context.headers();
        let length =
            headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        if length.unwrap_or(0) > UNSIGNED_BYTES_MAX || headers.contains_key(TRANSFER_ENCODING) {
            let text = "the body of an anonymous request needs a Content-Length of at most 32 KiB";
            return Err(s3_error!(MaxMessageLengthExceeded, "{text}"));
        }
        Ok(())
    }
}

impl Inner {
    /// The secret to check a signature with, read from the cluster each time; the key's account is
    /// remembered for `user`. `InvalidAccessKeyId` if there is no such key.
    pub async fn secret(&self, access_key: &str) -> S3Result<SecretKey> {
        let unknown = || s3_error!(InvalidAccessKeyId, "the access key ID does not exist");
        // A claim so far: it becomes a row's key.
        if access_key.is_empty() || access_key.len() > 128 {
            return Err(unknown());
        }
        let record = match self.store.key(access_key).await {
            Err(Error::NoKey(_)) => return Err(unknown()),
            result => result.map_err(crate::error::to_s3)?,
        };
        let secret = self.seal.open_secret(access_key, &record.secret).ok_or_else(|| {
            tracing::error!("cannot decrypt the secret of access key {access_key}");
            s3_error!(
                InternalError,
                "the stored secret of this access key is corrupt: create a new key"
            )
        })?;
        let mut known = self.accounts.borrow_mut();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(access_key.into(), record.user);
        Ok(SecretKey::from(secret))
    }

    /// The account of an access key that a request was signed with.
    pub async fn user(&self, access_key: &str) -> S3Result<String> {
        if let Some(user) = self.accounts.borrow().get(access_key) {
            return Ok(user.clone());
        }
        Ok(self.store.key(access_key).await.map_err(crate::error::to_s3)?.user)
    }
}
