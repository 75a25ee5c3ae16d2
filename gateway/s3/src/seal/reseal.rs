//! Moves a pool's secrets to the newest root key while its gateways serve.

use super::record::{Record, root_keys};
use super::{KeyPair, OBJECT, Seal, SealError};
use crate::gateway::Inner;
use crate::teams::{INTEGRATIONS, Integrations, Stored};
use crate::{KeyError, MasterKeys};
use nacre_admin::upgrade::RequireClients;
use nacre_bucket::Store;
use nacre_client::{ErrorCode, ObjectRequest, OpError};
use nacre_types::Feature;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Gateways follow a change within this time.
const CACHED_FOR: Duration = Duration::from_secs(2);

pub(crate) fn key_error(error: SealError) -> KeyError {
    match error {
        SealError::Cluster(error) => KeyError::Store(error.into()),
        other => KeyError::Store(OpError::new(ErrorCode::Io, other.to_string()).into()),
    }
}

/// Whether S3 has stored keys in this pool. Any program may have an object that is called `seal`.
pub async fn has_secrets(pool: &nacre_client::Pool) -> Result<bool, KeyError> {
    let seal = nacre_client::if_found(pool.object(OBJECT).read(0, 1).await)
        .map_err(nacre_bucket::Error::from)?;
    let is_labelled = pool.cluster().current_osdmap().is_some_and(|map| {
        map.pool(pool.id()).is_some_and(|it| it.applications.iter().any(|name| name == "rgw"))
    });
    Ok(seal.is_some()
        && (is_labelled || !Store::open(pool.clone()).await?.access_keys(None).await?.is_empty()))
}

/// Encrypts the access keys and master keys of a pool with the newest root key. Temporary
/// credentials end. Gateways below level 3 are shut out first.
pub async fn reseal(store: &Store) -> Result<(), KeyError> {
    let seal = switch(store).await.map_err(key_error)?;
    for key in store.access_keys(None).await? {
        let again = |sealed: &[u8]| {
            let secret_key = seal.open_secret(&key.id, sealed)?;
            seal.seal(&KeyPair { access_key: key.id.clone(), secret_key }).ok()
        };
        store.reseal_key(&key.id, &again).await?;
    }
    let is_stored = !Stored::read(store.meta_object(INTEGRATIONS)).await?.bytes.is_empty();
    Integrations::update(store, &|_| is_stored).await?;
    MasterKeys::new(store.clone()).reseal().await
}

async fn switch(store: &Store) -> Result<Seal, SealError> {
    let pool = store.pool();
    let (old, roots) = (Record::load(pool).await?, root_keys(pool).await?);
    if old.generation().is_none() {
        let (level, name) = (Feature::Encryption.level().get(), crate::level::pool_name(pool));
        pool.cluster().ask(&RequireClients { level, pool: Some(name) }).await?;
    }
    let new = Record::for_newest(&roots, old.own_key(&roots))?;
    if new.generation() > old.generation() {
        pool.object(OBJECT).run(ObjectRequest::new().compare(0, old.0).write_full(new.0)).await?;
        pool.cluster().sleep(CACHED_FOR).await;
    }
    Seal::open(pool).await
}

impl Inner {
    /// The pool's seal, at most [`CACHED_FOR`] old, or as it is now.
    pub async fn current_seal(&self, is_now: bool) -> s3s::S3Result<Rc<Seal>> {
        let ((at, mut seal), pool) = (self.seal.borrow().clone(), self.store.pool());
        if is_now || at.elapsed() >= CACHED_FOR {
            let failed = |error: SealError| s3s::s3_error!(ServiceUnavailable, "{error}");
            let asked = Instant::now();
            if Record::load(pool).await.map_err(failed)? != seal.record {
                seal = Rc::new(Seal::open(pool).await.map_err(failed)?);
            }
            self.seal.replace((asked, seal.clone()));
        }
        Ok(seal)
    }
}
