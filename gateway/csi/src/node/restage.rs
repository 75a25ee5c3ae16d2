//! Replaces a lost device before its volume is published.
//!
//! The kubelet does not stage a volume again while any pod on the node wants it. A replacement can
//! fail after the lost device is gone, so a file records how the volume was attached until it is
//! complete. That also tells such a volume from one that was never staged.

use super::Node;
use crate::encryption::published_passphrases;
use crate::names::mapped;
use crate::refused::Refused;
use crate::usage::Usage;
use nacre_node::{Attach, Condition, Kind, Refusal};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

impl Node {
    fn restage_record(&self, volume: &str) -> Result<PathBuf, Refused> {
        Ok(self.aliases.with_file_name("restaging").join(mapped("volume_id", volume)?))
    }

    /// Stages a volume again if its device is lost. Fails while a pod still has that device.
    pub(super) async fn restage_if_lost(
        &self,
        volume: &str,
        staged: &Path,
        usage: &Usage,
        request: bytes::Bytes,
    ) -> Result<(), Refused> {
        let record = self.restage_record(volume)?;
        let failed = |error| Refusal::internal(&record.to_string_lossy(), error);
        let lost = self.mounts.devices().list().await?.into_iter().find(|device| {
            device.volume == volume && matches!(device.condition, Condition::Lost { .. })
        });
        let attach = match lost {
            Some(device) => {
                let (read_only, purpose) = (device.read_only, device.purpose);
                let attach = Attach { read_only, shared: usage.shared, purpose };
                save(&record, &attach).map_err(failed)?;
                attach
            }
            None => match load(&record) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
                loaded => loaded.map_err(failed)?,
            },
        };
        let keys =
            published_passphrases(request).or_else(|| self.staged_keys().get(volume).cloned());
        if let Err(Refusal { kind, message }) =
            self.stage_as(volume, staged, usage, attach, keys).await
        {
            let advice =
                if kind == Kind::InUse { ". Delete the pods that still use it" } else { "" };
            let text = format!("cannot replace the volume's failed device: {message}{advice}");
            return Err(Refusal::new(kind, text).into());
        }
        self.forget_restage(volume)
    }

    pub(super) fn forget_restage(&self, volume: &str) -> Result<(), Refused> {
        let record = self.restage_record(volume)?;
        match fs::remove_file(&record) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Refusal::internal(&record.to_string_lossy(), error).into())
            }
            _ => Ok(()),
        }
    }
}

/// A partial record is written again, because the lost device is still there.
fn save(record: &Path, attach: &Attach) -> io::Result<()> {
    if load(record).is_ok_and(|saved| saved == *attach) {
        return Ok(());
    }
    record.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(record, serde_json::to_vec(attach)?)
}

fn load(record: &Path) -> io::Result<Attach> {
    Ok(serde_json::from_slice(&fs::read(record)?)?)
}
