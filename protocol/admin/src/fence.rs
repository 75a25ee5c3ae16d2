//! Clients that are shut out: the blocklist.

use crate::text::{Table, utc};
use crate::{Answer, Word};
use nacre_maps::Fence;
use serde::{Deserialize, Serialize};

/// Shuts out one run of a client, or all of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Add {
    pub client: Word<Fence>,
    /// Seconds until it is let in again.
    pub expire: Option<u64>,
}

/// The answer to `osd blocklist add`: when the fence ends, in wall milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fenced {
    pub until_ms: u64,
}

impl Answer for Fenced {}

/// Raises a pool's lease barrier above an owner's stamp.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RaiseBarrier {
    pub pool_id: u32,
    /// One in which the sender may write.
    pub namespace: String,
    pub above: u64,
}

impl RaiseBarrier {
    pub fn new(pool_id: u32, namespace: &str, above: u64) -> RaiseBarrier {
        RaiseBarrier { pool_id, namespace: namespace.into(), above }
    }
}

/// The answer to `osd pool raise-barrier`.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Barrier {
    pub epoch: u64,
}

impl Answer for Barrier {}

/// Lets a client in again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub client: Word<Fence>,
}

/// Lists who is shut out.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The answer to `osd blocklist ls`, and a part of that to `osd dump`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Blocklist(pub Vec<Blocked>);

/// One fence of the blocklist, and when it ends, in wall milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Blocked {
    pub client: Word<Fence>,
    pub until_ms: u64,
}

impl Answer for Blocklist {
    fn text(&self) -> String {
        let mut table = Table::new(&["CLIENT", "UNTIL (UTC)"]);
        for Blocked { client, until_ms } in &self.0 {
            table.row([client.to_string(), utc(*until_ms)]);
        }
        table.render()
    }
}
