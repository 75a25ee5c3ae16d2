//! What a rollback needs of the state that it discards, which may be too damaged to load.
//!
//! Such a subvolume closes although it is mounted, so its mounts are fenced here.

use super::reader::Reader;
use super::{EVICTION, Storage, is_passing};
use crate::place::key;
use crate::record::SessionRecord;
use crate::table::Rows;
use futures_util::future::{Either, select};
use nacre_client::fs::Service;
use nacre_client::{Heard, OpError};
use nacre_types::{EntityName, SnapId};
use prost::Message as _;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

/// A mount that gets no reply attaches again every 3 s.
const LISTEN_TIME: Duration = Duration::from_secs(4);

type Mounts = BTreeSet<(EntityName, u64)>;

/// Gives `main` the counters of `other` where those are higher.
pub fn raise_counters(main: &mut Rows, other: &Rows) {
    for counter in [key::NEXT_INODE, key::NEXT_SESSION] {
        let highest = main.get(counter).max(other.get(counter)).cloned();
        main.extend(highest.map(|value| (counter.into(), value)));
    }
}

impl Storage {
    async fn open_unless_damaged(&self, snap: SnapId) -> Result<Option<Reader<'_>>, OpError> {
        match Reader::open(self, snap).await {
            Err(error) if is_passing(error.code) => Err(error),
            result => Ok(result.ok()),
        }
    }

    /// Returns the present state as far as it can be read, and fences the mounts that remain.
    pub(super) async fn salvage(&self) -> Result<Reader<'_>, OpError> {
        let (mut present, mut mounts) = match self.open_unless_damaged(SnapId::HEAD).await? {
            Some(present) => (present, Mounts::new()),
            None => {
                let mut mounts = self.returning_mounts().await;
                match self.listed_mounts().await {
                    Err(error) if is_passing(error.code) => return Err(error),
                    listed => mounts.extend(listed.unwrap_or_default()),
                }
                (Reader::without_journal(self).await?, mounts)
            }
        };
        mounts.extend(self.stored_mounts(&present.main));
        for (entity, client) in mounts {
            self.fence(&entity, client, EVICTION).await?;
        }
        // A snapshot has its own copy of the journal, with counters that the present may have lost.
        let snaps = BTreeSet::from_iter(self.metadata().snap_context().snaps.iter().copied());
        for snap in snaps.into_iter().rev() {
            if let Some(newest) = self.open_unless_damaged(SnapId(snap)).await? {
                raise_counters(&mut present.main, &newest.main);
                break;
            }
        }
        Ok(present)
    }

    fn stored_mounts(&self, main: &Rows) -> Mounts {
        let owner = main.get(key::SESSIONS_OWNER);
        let are_own = owner.is_some_and(|owner| owner[..] == self.tree.to_be_bytes());
        if self.metadata_naming.inherits() && !are_own {
            return Mounts::new();
        }
        main.range(key::session(0)..=key::session(u64::MAX))
            .filter_map(|(_, row)| SessionRecord::decode(&row[..]).ok())
            .filter_map(|session| Some((session.entity.parse().ok()?, session.client)))
            .collect()
    }

    /// The mounts that try to resume a session. Below level 3, only the journal may record them.
    async fn returning_mounts(&self) -> Mounts {
        let (service, mut mounts) = (Service::open(&self.cluster, self.tree), Mounts::new());
        let mut end = pin!(self.cluster.sleep(LISTEN_TIME));
        while let Either::Right((heard, _)) =
            select(end.as_mut(), poll_fn(|cx| service.poll_next(cx))).await
        {
            if let Heard::Packet { from, packet } = heard
                && packet.message.fs_attachment().is_some_and(|attach| attach.again)
                && self.rights(&from.entity).write
            {
                mounts.insert((from.entity.clone(), packet.request.client.number));
            }
        }
        mounts
    }
}
