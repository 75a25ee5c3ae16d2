//! Keeps two copies of one whole disk from acting as the same OSD.
//!
//! Every start of an OSD has a random instance number, which the osdmap records at its boot. The
//! disk records it too, before the start. If the osdmap shows a later boot by an instance that this
//! disk never had, another copy has run since, and this one lacks writes that the OSD acknowledged.
//!
//! From level 3 the host records each boot as well. If its record is as old as the disk's, and the
//! later boot was at its address, the whole machine was restored. The OSD then starts and is rebuilt.

use anyhow::Context as _;
use nacre_runtime::disk::Refusal;
use nacre_runtime::driver::replace_file;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

const FILE: &str = "boots.json";

#[derive(Serialize, Deserialize)]
struct Boots {
    /// The epoch of the last boot that this disk has seen succeed.
    up_from: u64,
    /// The instance of that boot, and all that have started since.
    instances: Vec<u64>,
}

pub struct Lineage {
    path: PathBuf,
    /// `None` before the first boot, and after the operator has removed the file.
    boots: Option<Boots>,
    /// The host's record beside the mount point: the instance and address of its last boot.
    host_record: PathBuf,
    /// Each pod has another address, so the record names the node.
    is_in_pod: bool,
    /// The instance that this process started as. It takes another if its store goes back in time.
    started: Option<u64>,
}

impl Lineage {
    pub fn load(dir: &Path) -> anyhow::Result<Lineage> {
        Lineage::load_from(dir, dir)
    }

    /// The host's record for the disk at `dir`. A pod makes it a link to a place that lasts.
    pub fn host_record(dir: &Path) -> PathBuf {
        let name = dir.file_name().unwrap_or_default().display();
        let beside = dir.with_file_name(format!(".{name}.boot"));
        std::fs::read_link(&beside).unwrap_or(beside)
    }

    /// For a disk that belongs at `dir`, and whose files are at `files` for now.
    pub fn load_from(files: &Path, dir: &Path) -> anyhow::Result<Lineage> {
        let (path, host_record) = (files.join(FILE), Lineage::host_record(dir));
        let boots = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            read => {
                let text = read.with_context(|| format!("cannot read {}", path.display()))?;
                let boots = serde_json::from_slice(&text);
                Some(boots.with_context(|| format!("{} is not valid", path.display()))?)
            }
        };
        Ok(Lineage {
            path,
            boots,
            is_in_pod: host_record.parent() != dir.parent(),
            host_record,
            started: None,
        })
    }

    /// Fails if the OSD's last boot, as the osdmap has it, was by another copy of this disk.
    pub fn check(
        &self,
        up_from: u64,
        instance: u64,
        host: &str,
        address: &str,
    ) -> anyhow::Result<()> {
        let is_restored = |boots: &Boots| {
            let record = std::fs::read_to_string(&self.host_record).unwrap_or_default();
            let place = if self.is_in_pod { host } else { address };
            boots.instances.iter().any(|own| record == format!("{own} {place}"))
        };
        // The monitors clear the instance of an OSD whose history was discarded.
        let is_foreign = |boots: &Boots| {
            up_from > boots.up_from
                && instance != 0
                && !boots.instances.contains(&instance)
                && !is_restored(boots)
        };
        anyhow::ensure!(
            !self.boots.as_ref().is_some_and(is_foreign),
            Refusal::new(format!(
                "this disk is an outdated copy: another copy of it ran on {host} from epoch \
                 {up_from}. Use that one, and wipe this one. If it is lost, replace the OSD as if \
                 its disk had failed"
            ))
        );
        Ok(())
    }

    /// [`Lineage::check`] against an entry of `osd dump`.
    pub fn check_entry(&self, entry: &nacre_admin::osd::Osd) -> anyhow::Result<()> {
        self.check(
            entry.up_from,
            u64::from_str_radix(&entry.instance, 16)?,
            &entry.host,
            &entry.public_addr,
        )
    }

    /// The instance of the last boot, and all that have started since.
    pub fn instances(&self) -> Vec<u64> {
        self.boots.iter().flat_map(|boots| &boots.instances).copied().collect()
    }

    /// Records an instance before it asks to boot.
    pub fn record_start(&mut self, instance: u64) -> anyhow::Result<()> {
        let started = *self.started.get_or_insert(instance);
        let Some(boots) = &mut self.boots else { return Ok(()) };

        // The disk's heartbeat has only the instance that this process started as. If another one
        // came last here, the next mount would take the disk's owner for outdated and not check it.
        let place = boots.instances.iter().position(|own| *own == started);
        boots.instances.insert(place.unwrap_or(boots.instances.len()), instance);
        self.save()
    }

    /// Records that an instance is up, and forgets the earlier ones.
    pub fn record_boot(&mut self, up_from: u64, instance: u64) -> anyhow::Result<()> {
        let mut instances = vec![instance, self.started.unwrap_or(instance)];
        instances.dedup();
        self.boots = Some(Boots { up_from, instances });
        self.save()
    }

    /// Records on the host that this process is up.
    pub fn record_on_host(&self, host: &str, address: &str) -> anyhow::Result<()> {
        let place = if self.is_in_pod { host } else { address };
        Ok(replace_file(&self.host_record, &format!("{} {place}", self.started.unwrap_or(0)))?)
    }

    fn save(&self) -> anyhow::Result<()> {
        Ok(replace_file(&self.path, &serde_json::to_string(&self.boots)?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_instance_in_the_heartbeat_stays_last_when_a_restored_osd_takes_another() {
        let dir = tempfile::tempdir().unwrap();
        Lineage::load(dir.path()).unwrap().record_boot(7, 1).unwrap();

        let mut lineage = Lineage::load(dir.path()).unwrap();
        lineage.record_start(2).unwrap();
        lineage.record_start(3).unwrap();
        assert_eq!(Lineage::load(dir.path()).unwrap().instances(), [1, 3, 2]);
    }
}
