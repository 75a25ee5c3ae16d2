//! The ids of shared volumes and their snapshots.
//!
//! | | issued by the driver | written by hand |
//! |---|---|---|
//! | volume | `fs:CLUSTER:FILESYSTEM:ID` | `fs:FILESYSTEM/SUBVOLUME` |
//! | snapshot | the volume's, and `:ID` | a volume's, and `@NAME` |

use crate::volumes::catalogue::{Result, invalid, parts};
use crate::volumes::id::short;
use nacre_admin::subvolume::by_id;
use nacre_node::{Kind, Refusal};

pub const PREFIX: &str = "fs:";

/// A parsed id.
#[derive(PartialEq, Eq, Debug)]
pub struct Handle<'a> {
    pub file_system: &'a str,
    /// As the monitors take it: a name, or `@ID`.
    pub subvolume: String,
    pub snapshot: Option<SnapshotKey<'a>>,
}

/// How an id names a snapshot of its subvolume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotKey<'a> {
    Id(u64),
    Name(&'a str),
}

impl<'a> Handle<'a> {
    /// `NotFound` for a malformed id. An id of another cluster is `Invalid`, so that deleting it
    /// does not count as done.
    pub fn parse(id: &'a str, fsid: &str) -> Result<Handle<'a>> {
        let malformed = || {
            let text = format!("{id:?} is not a shared volume: write fs:FILESYSTEM/SUBVOLUME");
            Refusal::new(Kind::NotFound, text)
        };
        let (volume, name) = parts(id.strip_prefix(PREFIX).ok_or_else(malformed)?);
        let mut snapshot = name.map(SnapshotKey::Name);
        if let Some((file_system, subvolume)) = volume.split_once('/') {
            return Ok(Handle { file_system, subvolume: subvolume.into(), snapshot });
        }
        let fields: Vec<&str> = volume.split(':').collect();
        let [cluster, file_system, number, ref rest @ ..] = fields[..] else {
            return Err(malformed());
        };
        match (rest, name) {
            ([], _) => {}
            ([id], None) => snapshot = Some(SnapshotKey::Id(id.parse().map_err(|_| malformed())?)),
            _ => return Err(malformed()),
        }
        let subvolume = by_id(number.parse().map_err(|_| malformed())?);
        if cluster != short(fsid) {
            return invalid(format!("volume {id} is of another cluster: this one is {fsid}"));
        }
        Ok(Handle { file_system, subvolume, snapshot })
    }
}

/// The name in `fs:FILESYSTEM`. Such a volume can only be mounted: no other call finds it.
pub fn whole_file_system(id: &str) -> Option<&str> {
    id.strip_prefix(PREFIX).filter(|name| !name.is_empty() && !name.contains([':', '/', '@']))
}

pub fn volume_id(fsid: &str, file_system: &str, subvolume: u32) -> String {
    format!("{PREFIX}{}:{file_system}:{subvolume}", short(fsid))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FSID: &str = "9a3f51c2-77aa-4c6e-8f6e-0123456789ab";

    #[test]
    fn every_form_of_id_is_parsed() {
        assert_eq!(volume_id(FSID, "files", 7), "fs:9a3f51c2:files:7");
        for (id, subvolume, snapshot) in [
            ("fs:9a3f51c2:files:7", "@7", None),
            ("fs:9a3f51c2:files:7:12", "@7", Some(SnapshotKey::Id(12))),
            ("fs:9a3f51c2:files:7@10:30", "@7", Some(SnapshotKey::Name("10:30"))),
            ("fs:files/web", "web", None),
            ("fs:files/web@monday", "web", Some(SnapshotKey::Name("monday"))),
        ] {
            let expected = Handle { file_system: "files", subvolume: subvolume.into(), snapshot };
            assert_eq!(Handle::parse(id, FSID), Ok(expected));
        }
    }

    #[test]
    fn an_id_of_another_cluster_is_not_merely_absent() {
        let kind = |id| Handle::parse(id, FSID).unwrap_err().kind;
        assert_eq!(kind("fs:00000000:files:7"), Kind::Invalid);
        for id in ["", "fs:", "rbd/db", "fs:9a3f51c2:files:x", "fs:9a3f51c2:files:7:1:2"] {
            assert_eq!(kind(id), Kind::NotFound, "{id}");
        }
    }
}
