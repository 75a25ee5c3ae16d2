//! Where gateways keep the users of accounts, and what belongs to access keys. It needs level 3.

use crate::error::found;
use crate::{Error, Result, Store};
use nacre_client::{Object, ObjectRequest};

const KEY_USES: &str = "key-uses";

impl Store {
    /// An object of the namespace `meta`, whose content only gateways read.
    pub fn meta_object(&self, name: &str) -> Object {
        self.shared.meta.object(name.to_owned())
    }

    /// The object with an account's users, groups, roles and policies. It goes with the account.
    pub fn directory(&self, account: &str) -> Object {
        self.meta_object(&format!("iam.{account}"))
    }

    /// Puts a mark before a key's policy, unless it is there.
    pub async fn mark_key(&self, id: &str, mark: &str) -> Result<()> {
        loop {
            let (mut record, seen) =
                self.shared.keys.get(id).await?.ok_or_else(|| Error::NoKey(id.into()))?;
            if record.policy.starts_with(mark) {
                return Ok(());
            }
            record.policy.insert_str(0, mark);
            self.shared.keys.put(id, &record, Some(seen)).await?;
        }
    }

    /// Stores that a key is in use now.
    pub async fn note_key_use(&self, id: &str) -> Result<()> {
        let row = (id, self.pool().cluster().wall_ms().to_be_bytes().to_vec());
        Ok(self.meta_object(KEY_USES).run(ObjectRequest::new().omap_set([row])).await.map(drop)?)
    }

    /// The wall time of a key's last noted use.
    pub async fn last_key_use(&self, id: &str) -> Result<Option<u64>> {
        let read = self.meta_object(KEY_USES).run(ObjectRequest::new().omap_get([id])).await;
        let Some(read) = found(read)? else { return Ok(None) };
        Ok(read
            .pairs(0)?
            .0
            .first()
            .and_then(|(_, ms)| Some(u64::from_be_bytes(*ms.first_chunk()?))))
    }

    pub(crate) async fn forget_key_use(&self, id: &str) {
        // A key must be revocable even if this fails. The row is then left behind.
        if let Ok(Some(_)) = self.last_key_use(id).await {
            let _ = self.meta_object(KEY_USES).run(ObjectRequest::new().omap_remove([id])).await;
        }
    }
}
