//! The monmap: who the monitors are.

use crate::MapError;
use bytes::Bytes;
use nacre_types::Epoch;
use prost::Message;
use std::collections::BTreeMap;

/// One monitor.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MonInfo {
    /// `ip:port`.
    #[prost(string, tag = "1")]
    pub address: String,
    /// Its number in the Raft group, never reused.
    #[prost(uint64, tag = "2")]
    pub raft_id: u64,
}

/// The monitors of the cluster `fsid` at one epoch. Its epochs are its own, not the osdmap's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MonMap {
    pub fsid: String,
    pub epoch: Epoch,
    /// By name (`a` of `mon.a`).
    pub mons: BTreeMap<String, MonInfo>,
    /// Highest Raft number ever given.
    pub last_raft_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct MonMapBytes {
    #[prost(string, tag = "1")]
    fsid: String,
    #[prost(uint64, tag = "2")]
    epoch: u64,
    #[prost(btree_map = "string, message", tag = "3")]
    mons: BTreeMap<String, MonInfo>,
    #[prost(uint64, tag = "4")]
    last_raft_id: u64,
}

/// Follows an encoded monmap. Its tag is unknown to the monmap, so decoders of that skip it.
#[derive(Clone, PartialEq, Message)]
struct Trailer {
    #[prost(string, tag = "100")]
    ca_pem: String,
}

impl MonMap {
    /// Like [`MonMap::encode`], with the certificates of the CAs to trust, unless they are empty.
    pub fn encode_with_cas(&self, ca_pem: &str) -> Bytes {
        [&self.encode()[..], &Trailer { ca_pem: ca_pem.into() }.encode_to_vec()].concat().into()
    }

    /// The certificates that [`MonMap::encode_with_cas`] has added.
    pub fn cas_in(bytes: &[u8]) -> Option<String> {
        Some(Trailer::decode(bytes).ok()?.ca_pem).filter(|pem| !pem.is_empty())
    }

    /// The first map of a cluster: epoch 1, Raft numbers in the order of the names.
    pub fn initial(fsid: &str, mons: &BTreeMap<String, String>) -> MonMap {
        let info = |(at, (name, address)): (usize, (&String, &String))| {
            (name.clone(), MonInfo { address: address.clone(), raft_id: at as u64 + 1 })
        };
        MonMap {
            fsid: fsid.into(),
            epoch: Epoch(1),
            mons: mons.iter().enumerate().map(info).collect(),
            last_raft_id: mons.len() as u64,
        }
    }

    /// The name, without `mon.`, of the monitor with this Raft number; `None` if it is no member.
    pub fn name_of(&self, raft_id: u64) -> Option<&str> {
        self.mons.iter().find(|(_, info)| info.raft_id == raft_id).map(|(name, _)| name.as_str())
    }

    /// The whole map as the monitors send it, and as a new monitor's store begins with it.
    pub fn encode(&self) -> Bytes {
        let bytes = MonMapBytes {
            fsid: self.fsid.clone(),
            epoch: self.epoch.0,
            mons: self.mons.clone(),
            last_raft_id: self.last_raft_id,
        };
        bytes.encode_to_vec().into()
    }

    /// Reads what `encode` wrote. Does not check which cluster the map is of.
    pub fn decode(bytes: &[u8]) -> Result<MonMap, MapError> {
        let raw = MonMapBytes::decode(bytes).map_err(|e| MapError::malformed("monmap", e))?;
        let MonMapBytes { fsid, epoch, mons, last_raft_id } = raw;
        Ok(MonMap { fsid, epoch: Epoch(epoch), mons, last_raft_id })
    }
}
