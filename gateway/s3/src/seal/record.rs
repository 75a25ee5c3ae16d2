//! The object `seal`, which says with which of the monitors' root keys a pool's secrets are stored.
//!
//! | Bytes | Meaning |
//! |---|---|
//! | 32 | The key itself, in a pool from before level 3. Master keys use the first root key |
//! | 4 | The number of the root key. Gateways of earlier releases refuse to start |
//! | 64 | That number, and the former key encrypted with that root key |

use super::{KEY_BYTES, OBJECT, SealError, random};
use crate::encryption::Secret;
use crate::level::pool_name;
use bytes::Bytes;
use nacre_admin::keys::GetRootKeys;
use nacre_admin::s3::GetRootKey;
use nacre_client::{ErrorCode, ObjectRequest, Pool, if_found};
use nacre_types::Feature;

const BYTES_MAX: u64 = 128;
const BINDING: &[u8] = b"former seal";

/// The pool's root keys, oldest first.
pub async fn root_keys(pool: &Pool) -> nacre_client::Result<Vec<Secret>> {
    let (cluster, pool) = (pool.cluster(), pool_name(pool));
    let keys = match cluster.osdmap().await?.has(Feature::Encryption) {
        true => cluster.ask(&GetRootKeys { pool }).await?.0,
        false => vec![cluster.ask(&GetRootKey { pool }).await?.key],
    };
    Ok(keys.into_iter().map(Secret::new).collect())
}

#[derive(Clone, PartialEq)]
pub struct Record(pub Vec<u8>);

impl Record {
    /// Reads the record, or creates it.
    pub async fn load(pool: &Pool) -> Result<Record, SealError> {
        let object = pool.object(OBJECT);
        if let Some(stored) = if_found(object.read(0, BYTES_MAX).await)? {
            return Ok(Record(stored.into()));
        }
        // The monitors give root keys only to clients of the whole pool.
        let new = match pool.cluster().osdmap().await?.has(Feature::Encryption)
            && pool.namespace().is_empty()
        {
            true => Record::for_newest(&root_keys(pool).await?, None)?,
            false => Record(random::<KEY_BYTES>()?.into()),
        };
        match object.run(ObjectRequest::new().create(true).write_full(new.0.clone())).await {
            Err(error) if error.code == ErrorCode::AlreadyExists => {
                Ok(Record(object.read(0, BYTES_MAX).await?.into()))
            }
            made => Ok(made.map(|_| new)?),
        }
    }

    pub fn for_newest(roots: &[Secret], former: Option<Secret>) -> Result<Record, SealError> {
        let (newest, older) = roots.split_last().ok_or(SealError::Damaged)?;
        let former = former.map_or(Some(Bytes::new()), |key| newest.wrap(&key, BINDING));
        let number = (older.len() as u32).to_le_bytes();
        Ok(Record([&number[..], &former.ok_or(SealError::Random)?].concat()))
    }

    /// The number of the root key in use. `None` if the record is the key itself.
    pub fn generation(&self) -> Option<usize> {
        let number = self.0.first_chunk().filter(|_| self.0.len() != KEY_BYTES)?;
        Some(u32::from_le_bytes(*number) as usize)
    }

    /// The key that the pool has, or had, of its own.
    pub fn own_key(&self, roots: &[Secret]) -> Option<Secret> {
        match self.generation() {
            Some(number) => roots.get(number)?.unwrap(&self.0[4..], BINDING),
            None => self.0[..].try_into().ok().map(Secret::new),
        }
    }
}
