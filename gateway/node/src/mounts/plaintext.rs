//! The devices as mounts see them: an encrypted volume is its dm-crypt mapping.
//!
//! Every mount and bind gets its device here, so none gets ciphertext. The purpose in a device's
//! record says that it is encrypted. Without its mapping it counts as lost, and is attached again.

use super::stage::attached;
use super::superblock;
use crate::luks::{self, LUKS_HEADER_BYTES, Mapping, Passphrases, Use};
use crate::{Attach, Call, Condition, Content, Device, Devices, Kind, NewVolume, Refusal, Volumes};
use std::sync::Arc;

const PURPOSE_END: &str = ", encrypted";
const LUKS_MAGIC: &[u8] = b"LUKS\xba\xbe";

#[derive(Clone)]
pub(super) struct Plaintext {
    pub volumes: Arc<dyn Volumes>,
    pub below: Arc<dyn Devices>,
    pub keys: Option<Passphrases>,
}

fn is_encrypted(purpose: &str) -> bool {
    purpose.ends_with(PURPOSE_END)
}

/// Refuses a device of [`Plaintext`] that lacks its mapping.
pub(super) fn unlocked(device: Device) -> Result<Device, Refusal> {
    if is_encrypted(&device.purpose) && !device.path.to_string_lossy().starts_with("/dev/dm-") {
        let text = format!("volume '{}' is encrypted and not open: stage it again", device.name);
        return Err(Refusal::new(Kind::Unavailable, text));
    }
    Ok(device)
}

fn describe(device: Device, mappings: &[Mapping]) -> Device {
    if !is_encrypted(&device.purpose) {
        return device;
    }
    let mapping = mappings.iter().find(|one| one.is_for(&device, Use::Data));
    let condition = Condition::Lost { reason: "its dm-crypt mapping is closed".into() };
    mapping
        .and_then(|one| one.describe(device.clone()).ok())
        .unwrap_or(Device { condition, ..device })
}

impl Plaintext {
    /// The devices for one call, whose `options` then say whether the volume is encrypted.
    pub fn with(&self, keys: Option<Passphrases>, options: &mut Attach) -> Arc<dyn Devices> {
        if keys.is_some() && !is_encrypted(&options.purpose) {
            options.purpose += PURPOSE_END;
        }
        Arc::new(Plaintext { keys, ..self.clone() })
    }

    async fn attach_plain(&self, id: &str, options: Attach) -> Result<Device, Refusal> {
        let needs_key = match attached(&*self.below, id).await? {
            _ if is_encrypted(&options.purpose) => true,
            Some(device) if is_encrypted(&device.purpose) => true,
            // A repeated call does not wait for the cluster.
            Some(device) if device.purpose == options.purpose => false,
            _ => self.volumes.find(id).await?.parameters.contains_key(NewVolume::ENCRYPTED),
        };
        if needs_key {
            let text = format!(
                "volume {id} is encrypted, and its passphrase was not given: its PersistentVolume \
                 needs the attribute encrypted: \"true\" and a nodeStageSecretRef. If it has both, \
                 scale its workload to zero until this node has unmounted it"
            );
            return Err(Refusal::new(Kind::Invalid, text));
        }
        self.below.attach(id, options).await
    }

    async fn attach_encrypted(
        &self,
        id: &str,
        options: Attach,
        keys: &Passphrases,
    ) -> Result<Device, Refusal> {
        // Only a sole writer may change the header. To become one would fence the idle writers of a
        // shared volume, so only a new one is attached like that.
        let (is_writer, is_shared) = (!options.read_only, options.shared);
        if is_writer
            && is_shared
            && attached(&*self.below, id).await?.is_none()
            && self.volumes.find(id).await?.holder.is_none()
            && self.volumes.content(id).await? != Content::Data
        {
            let device = self.attach_below(id, Attach { shared: false, ..options.clone() }).await?;
            self.prepare(&device, keys).await?;
            self.volumes.note_formatting(id, true).await?;
            self.below.detach(id).await?;
        }
        let device = self.attach_below(id, options).await?;
        if is_writer && !is_shared {
            self.prepare(&device, keys).await?;
        } else if self.is_new(&device).await? {
            // Another node may yet replace this header, and the volume key with it.
            let text = format!(
                "volume '{}' is not formatted yet: its first writer does that",
                device.name
            );
            return Err(Refusal::new(Kind::InUse, text));
        }
        let is_noted = async || {
            self.volumes.find(id).await.map(|it| it.parameters.contains_key(NewVolume::ENCRYPTED))
        };
        if is_writer && !is_noted().await? {
            self.volumes.note_encrypted(id, luks::header_bytes(&device, keys).await?).await?;
        }
        let mapping = Mapping::open(&device, keys, Use::Data).await?;
        unlocked(describe(device, &[mapping]))
    }

    async fn attach_below(&self, id: &str, options: Attach) -> Result<Device, Refusal> {
        let device = self.below.attach(id, options).await?;
        if !is_encrypted(&device.purpose) {
            let text = format!(
                "{} is attached here without encryption, by {}: detach it first",
                device.name, device.purpose
            );
            return Err(Refusal::new(Kind::InUse, text));
        }
        Ok(device)
    }

    /// Formats a new volume, which stays [`Content::Formatting`], or changes its passphrase.
    async fn prepare(&self, device: &Device, keys: &Passphrases) -> Result<(), Refusal> {
        if Mapping::find(&device.volume, &device.path)?.is_some() || !self.is_new(device).await? {
            return luks::change_passphrase(device, keys).await;
        }
        self.volumes.note_formatting(&device.volume, false).await?;
        luks::format(device, keys).await
    }

    /// The cluster and the device must both say that nothing but a header was written.
    async fn is_new(&self, device: &Device) -> Result<bool, Refusal> {
        let first: [u8; 512] = superblock::read(&device.path, 0).await?;
        Ok(match self.volumes.content(&device.volume).await? {
            Content::Blank => first == [0; 512],
            Content::Formatting if first == [0; 512] || first.starts_with(LUKS_MAGIC) => {
                superblock::read(&device.path, LUKS_HEADER_BYTES).await? == [0; 512]
            }
            _ => false,
        })
    }
}

impl Devices for Plaintext {
    fn attach(&self, volume: &str, options: Attach) -> Call<'_, Device> {
        let id = volume.to_owned();
        Box::pin(async move {
            let Some(keys) = &self.keys else { return self.attach_plain(&id, options).await };
            let result = self.attach_encrypted(&id, options, keys).await;
            // The kubelet does not unstage after a final failure.
            if let Err(refusal) = &result
                && attached(self, &id).await?.is_some_and(|device| unlocked(device).is_err())
                && let Err(held) = self.detach(&id).await
            {
                let text = format!("{refusal}; the volume is still attached: {held}");
                return Err(Refusal::new(Kind::Unavailable, text));
            }
            result
        })
    }

    fn detach(&self, volume: &str) -> Call<'_, ()> {
        self.below.detach(volume)
    }

    fn force_detach(&self, volume: &str) -> Call<'_, ()> {
        self.below.force_detach(volume)
    }

    fn grow(&self, volume: &str) -> Call<'_, Device> {
        let grown = self.below.grow(volume);
        Box::pin(async move {
            let device = grown.await?;
            let mapping = Mapping::find(&device.volume, &device.path)?;
            if let Some(mapping) = &mapping {
                mapping.grow().await?;
            }
            unlocked(describe(device, mapping.as_slice()))
        })
    }

    fn list(&self) -> Call<'_, Vec<Device>> {
        Box::pin(async move {
            let devices = self.below.list().await?;
            if !devices.iter().any(|device| is_encrypted(&device.purpose)) {
                return Ok(devices);
            }
            let mappings = Mapping::all()?;
            Ok(devices.into_iter().map(|device| describe(device, &mappings)).collect())
        })
    }
}
