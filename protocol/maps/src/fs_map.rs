//! The file systems there are, and which metadata server serves each.
//!
//! ```text
//!  no server --assigned, run + 1--> served --server silent or replaced--> no server
//! ```
//!
//! One server at a time: whoever takes over does so under a higher run, and the osdmap of the epoch
//! named shuts the one before it out.

use crate::MapError;
use bytes::Bytes;
use nacre_types::{Epoch, PoolId};
use prost::Message;
use std::collections::BTreeMap;

/// The file systems and metadata servers at one epoch. Its epochs are its own, not the osdmap's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FsMap {
    pub epoch: Epoch,
    /// File systems and open subvolumes, by number; a number is never used again.
    pub file_systems: BTreeMap<u32, FileSystem>,
    /// Numbers given so far.
    pub last_id: u32,
    /// Every metadata server that is at work, by its name without `mds.`.
    pub servers: BTreeMap<String, MdsInfo>,
}

/// One file system: its two pools, and the run of a metadata server that serves it, if one does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileSystem {
    pub name: String,
    pub metadata_pool: PoolId,
    pub data_pool: PoolId,
    /// How often a server was given to it.
    pub run: u64,
    pub server: Option<Serving>,
    /// Osdmap epoch from which on former servers are shut out.
    pub fenced_in: Epoch,
}

impl FileSystem {
    /// Whether this entry is an open subvolume. Its name is then `FILE_SYSTEM/SUBVOLUME`.
    pub fn is_subvolume(&self) -> bool {
        self.name.contains('/')
    }
}

/// One run of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Serving {
    pub name: String,
    pub instance: u64,
}

/// One metadata server as its beacons describe it, whether it serves or stands by.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MdsInfo {
    /// Its number as a client of the OSDs: what it is shut out by.
    pub instance: u64,
    /// `ip:port`.
    pub address: String,
    pub host: String,
}

#[derive(Clone, PartialEq, Message)]
struct FsMapBytes {
    #[prost(uint64, tag = "1")]
    epoch: u64,
    #[prost(btree_map = "uint32, message", tag = "2")]
    file_systems: BTreeMap<u32, FileSystemBytes>,
    #[prost(uint32, tag = "3")]
    last_id: u32,
    #[prost(btree_map = "string, message", tag = "4")]
    servers: BTreeMap<String, MdsInfoBytes>,
}

#[derive(Clone, PartialEq, Message)]
struct FileSystemBytes {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "2")]
    metadata_pool: u32,
    #[prost(uint32, tag = "3")]
    data_pool: u32,
    #[prost(uint64, tag = "4")]
    run: u64,
    #[prost(string, optional, tag = "5")]
    server: Option<String>,
    #[prost(fixed64, tag = "6")]
    instance: u64,
    #[prost(uint64, tag = "7")]
    fenced_in: u64,
}

#[derive(Clone, PartialEq, Message)]
struct MdsInfoBytes {
    #[prost(fixed64, tag = "1")]
    instance: u64,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(string, tag = "3")]
    host: String,
}

impl FsMap {
    /// The file system of that name, with its number.
    pub fn by_name(&self, name: &str) -> Option<(u32, &FileSystem)> {
        self.without_subvolumes().find(|(_, fs)| fs.name == name)
    }

    /// The file systems themselves, with their numbers.
    pub fn without_subvolumes(&self) -> impl Iterator<Item = (u32, &FileSystem)> {
        self.file_systems.iter().filter(|(_, fs)| !fs.is_subvolume()).map(|(&id, fs)| (id, fs))
    }

    /// The number of open subvolumes.
    pub fn open_subvolumes(&self) -> usize {
        self.file_systems.values().filter(|fs| fs.is_subvolume()).count()
    }

    /// The number of servers that serve no file system itself. They may serve subvolumes.
    pub fn standbys(&self) -> usize {
        let is_standby = |(name, info): &(&String, &MdsInfo)| {
            self.served_by(name, info.instance).all(|(_, fs)| fs.is_subvolume())
        };
        self.servers.iter().filter(is_standby).count()
    }

    /// The file systems that one run of a server serves.
    pub fn served_by(&self, name: &str, instance: u64) -> impl Iterator<Item = (u32, &FileSystem)> {
        let its = move |serving: &Serving| serving.name == name && serving.instance == instance;
        self.file_systems
            .iter()
            .filter(move |(_, fs)| fs.server.as_ref().is_some_and(its))
            .map(|(&id, fs)| (id, fs))
    }

    /// Who serves a file system, and where, if somebody does.
    pub fn server_of(&self, id: u32) -> Option<(&str, &MdsInfo)> {
        let serving = self.file_systems.get(&id)?.server.as_ref()?;
        let info = self.servers.get(&serving.name)?;
        (info.instance == serving.instance).then_some((serving.name.as_str(), info))
    }

    /// The whole map as the monitors send it to clients and metadata servers.
    pub fn encode(&self) -> Bytes {
        let file_system = |(&id, fs): (&u32, &FileSystem)| {
            let bytes = FileSystemBytes {
                name: fs.name.clone(),
                metadata_pool: fs.metadata_pool.0,
                data_pool: fs.data_pool.0,
                run: fs.run,
                server: fs.server.as_ref().map(|serving| serving.name.clone()),
                instance: fs.server.as_ref().map_or(0, |serving| serving.instance),
                fenced_in: fs.fenced_in.0,
            };
            (id, bytes)
        };
        let server = |(name, info): (&String, &MdsInfo)| {
            let MdsInfo { instance, address, host } = info.clone();
            (name.clone(), MdsInfoBytes { instance, address, host })
        };
        let raw = FsMapBytes {
            epoch: self.epoch.0,
            file_systems: self.file_systems.iter().map(file_system).collect(),
            last_id: self.last_id,
            servers: self.servers.iter().map(server).collect(),
        };
        raw.encode_to_vec().into()
    }

    /// Reads what `encode` wrote. Does not check that the servers it names are in `servers`.
    pub fn decode(bytes: &[u8]) -> Result<FsMap, MapError> {
        let raw = FsMapBytes::decode(bytes).map_err(|e| MapError::malformed("fsmap", e))?;
        let file_system = |(id, fs): (u32, FileSystemBytes)| {
            let instance = fs.instance;
            let file_system = FileSystem {
                name: fs.name,
                metadata_pool: PoolId(fs.metadata_pool),
                data_pool: PoolId(fs.data_pool),
                run: fs.run,
                server: fs.server.map(|name| Serving { name, instance }),
                fenced_in: Epoch(fs.fenced_in),
            };
            (id, file_system)
        };
        let server = |(name, info): (String, MdsInfoBytes)| {
            let MdsInfoBytes { instance, address, host } = info;
            (name, MdsInfo { instance, address, host })
        };
        Ok(FsMap {
            epoch: Epoch(raw.epoch),
            file_systems: raw.file_systems.into_iter().map(file_system).collect(),
            last_id: raw.last_id,
            servers: raw.servers.into_iter().map(server).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_round_trip_and_a_server_that_started_anew_does_not_serve() {
        let mut map = FsMap { epoch: Epoch(7), last_id: 2, ..FsMap::default() };
        let serving = Serving { name: "a".into(), instance: 77 };
        let file_system = FileSystem {
            name: "files".into(),
            metadata_pool: PoolId(3),
            data_pool: PoolId(4),
            run: 5,
            server: Some(serving),
            fenced_in: Epoch(12),
        };
        map.file_systems.insert(2, file_system);
        let info = MdsInfo { instance: 77, address: "127.0.0.1:6800".into(), host: "h".into() };
        map.servers.insert("a".into(), info);
        assert_eq!(FsMap::decode(&map.encode()), Ok(map.clone()));
        assert_eq!(map.by_name("files").map(|(id, _)| id), Some(2));
        assert_eq!(map.server_of(2).map(|(name, _)| name), Some("a"));
        assert_eq!(map.served_by("a", 77).map(|(id, _)| id).collect::<Vec<_>>(), [2]);
        assert_eq!((map.served_by("a", 78).count(), map.served_by("b", 77).count()), (0, 0));
        map.servers.get_mut("a").unwrap().instance = 78;
        assert_eq!(map.server_of(2), None);
    }
}
