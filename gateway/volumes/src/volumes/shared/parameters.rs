//! The parameters of a new shared volume, from a StorageClass or from Docker's options.

use crate::volumes::catalogue::{POOL, Result, invalid};
use crate::volumes::refusal;
use nacre_admin::fs;
use nacre_client::Cluster;
use nacre_node::{Kind, NewVolume, Refusal};
use std::collections::BTreeMap;

/// The parameters that only shared volumes have.
pub const SHARED_PARAMETERS: &[&str] = &[NewVolume::FS_NAME, "uid", "gid", "mode"];
/// The highest number means "unchanged" to chown(2).
const OWNER_MAX: u32 = u32::MAX - 1;
const MODE_MAX: u32 = 0o7777;

#[derive(Default)]
pub struct Parameters<'a> {
    pub file_system: &'a str,
    pool: Option<&'a str>,
    /// Of the root directory of a volume that is created empty.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mode: Option<u32>,
}

impl<'a> Parameters<'a> {
    pub fn parse(given: &'a BTreeMap<String, String>) -> Result<Parameters<'a>> {
        let mut parsed = Parameters::default();
        for (name, value) in given {
            let number = |radix, max, expected| match u32::from_str_radix(value, radix) {
                Ok(number) if number <= max => Ok(Some(number)),
                _ => invalid(format!("{name} must be {expected}, not {value:?}")),
            };
            match name.as_str() {
                NewVolume::FS_NAME => parsed.file_system = value,
                POOL => parsed.pool = Some(value),
                "uid" => parsed.uid = number(10, OWNER_MAX, "a numeric user ID")?,
                "gid" => parsed.gid = number(10, OWNER_MAX, "a numeric group ID")?,
                "mode" => parsed.mode = number(8, MODE_MAX, "octal, such as 0770")?,
                _ => {
                    return invalid(format!("{name:?} does not apply to shared volumes: omit it"));
                }
            }
        }
        Ok(parsed)
    }

    /// The file system's data pool. `Invalid` if `pool` names another one.
    pub async fn data_pool(&self, cluster: &Cluster) -> Result<String> {
        let (name, all) = (self.file_system, cluster.ask(&fs::Ls {}).await.map_err(refusal)?);
        let found = all.0.into_iter().find(|one| one.name == name);
        match (found.and_then(|found| found.data_pools.into_iter().next()), self.pool) {
            // It may be about to appear, and after `Invalid` the provisioner pauses for 5 minutes.
            (None, _) => {
                let text = format!("there is no file system {name:?}: see 'nacre fs ls'");
                Err(Refusal::new(Kind::NotFound, text))
            }
            (Some(pool), Some(wanted)) if pool != wanted => invalid(format!(
                "file system {name} stores its data in pool {pool}, not {wanted:?}: omit '{POOL}'"
            )),
            (Some(pool), _) => Ok(pool),
        }
    }
}
