//! An encrypted OSD's device, and the mapping that shows its plaintext as an ordinary whole disk.

use crate::luks::{HEADER_BYTES, Header, cryptsetup};
use crate::unlock::ask;
use anyhow::{Context as _, Result, bail, ensure};
use nacre_admin::keys::{CreateDiskKey, GetDiskKeys, disk_id};
use nacre_mon::RecoveryKey;
use nacre_runtime::disk::{BlockDevice, EncryptedLabel, FileDisk, Label, search_free};
use nacre_runtime::driver::FormatOsd;
use nacre_runtime::tls::Credentials;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The header's first sector has its magic, and a disk writes it atomically.
const SECTOR: usize = 512;
/// Unwritten blocks decrypt to noise, so this much is zeroed at both ends, where signatures are.
const ZEROED_BYTES: u64 = 8 << 20;
/// A process cannot be stopped during one request to erase.
const ERASE_STEP: u64 = 256 << 20;
const SAMPLES: u64 = 1024;

pub struct Encrypted {
    device: BlockDevice,
    pub label: EncryptedLabel,
}

/// The mappings of the disk with this ID. One remains when its disk is unplugged.
fn mappings(disk: &str) -> impl Iterator<Item = BlockDevice> + use<> {
    let prefix = format!("CRYPT-LUKS2-{}-", disk.replace('-', ""));
    let is_own =
        move |one: &BlockDevice| one.attribute("dm/uuid").is_some_and(|it| it.starts_with(&prefix));
    BlockDevice::all().into_iter().filter(is_own)
}

fn on_mapping(verb: &str, mapping: &BlockDevice) -> Result<()> {
    cryptsetup(&format!("{verb} {}", mapping.attribute("dm/name").unwrap_or_default())).map(drop)
}

fn close(mapping: &BlockDevice) -> Result<()> {
    // Another mount namespace may still have the index.
    on_mapping("close", mapping).or_else(|_| on_mapping("close --deferred", mapping))
}

/// Removes the key of an OSD's disk from the kernel, if it is encrypted.
pub fn lock(osd_uuid: &str) -> Result<()> {
    mappings(&disk_id(osd_uuid)).try_for_each(|mapping| close(&mapping))
}

/// Removes the mappings whose disk has been unplugged. They hold its key, and its former name.
pub(crate) fn close_detached(osd_uuid: &str) -> Result<()> {
    mappings(&disk_id(osd_uuid)).filter(|it| !it.is_attached()).try_for_each(|it| close(&it))
}

/// The device with the plaintext of `device`, which is that itself unless it is unlocked.
pub fn plaintext_of(device: &Path) -> PathBuf {
    Encrypted::at(device).and_then(|disk| disk.plaintext()).unwrap_or_else(|| device.into())
}

impl Encrypted {
    /// `None` unless the device is completely formatted as an encrypted OSD.
    pub fn at(path: &Path) -> Option<Encrypted> {
        let device = BlockDevice::at(path)?;
        Some(Encrypted { device, label: EncryptedLabel::of(path).filter(|label| label.ready)? })
    }

    /// The disk of an OSD, if it is unlocked.
    pub fn unlocked(osd_uuid: &str) -> Option<Encrypted> {
        let mut below = mappings(&disk_id(osd_uuid)).flat_map(|mapping| mapping.below());
        below.find_map(|device| Encrypted::at(&device.path()))
    }

    /// The disk of an OSD under its present name.
    pub fn find(osd_uuid: &str) -> Result<Option<Encrypted>> {
        if let Some(disk) = Encrypted::unlocked(osd_uuid) {
            return Ok(Some(disk));
        }
        let id = disk_id(osd_uuid);
        match &search_free(None, move |path| {
            Encrypted::at(path).is_some_and(|it| it.label.disk == id)
        })[..]
        {
            [one, other, ..] => bail!(
                "{} and {} hold the same OSD: detach the copy, or set up multipath",
                one.display(),
                other.display()
            ),
            found => Ok(found.first().and_then(|path| Encrypted::at(path))),
        }
    }

    pub fn path(&self) -> PathBuf {
        self.device.path()
    }

    pub(crate) fn header(&self) -> Header {
        Header(self.path().display().to_string())
    }

    fn mapping(&self) -> Option<BlockDevice> {
        mappings(&self.label.disk).find(|mapping| mapping.below().contains(&self.device))
    }

    /// `None` while it is locked.
    pub fn plaintext(&self) -> Option<PathBuf> {
        self.mapping().map(|mapping| mapping.path())
    }

    /// Removes the mapping of an encrypted device, also of one whose format was interrupted.
    pub fn lock_at(path: &Path) -> Result<()> {
        let disk = BlockDevice::at(path).zip(EncryptedLabel::of(path));
        let mapping = disk.and_then(|(device, label)| Encrypted { device, label }.mapping());
        mapping.map_or(Ok(()), |mapping| on_mapping("close", &mapping))
    }

    /// Extends the mapping if the device has grown.
    pub(crate) fn grow(&self) -> Result<()> {
        let is_short = |it: &BlockDevice| it.size_bytes() + HEADER_BYTES < self.device.size_bytes();
        self.mapping().filter(is_short).map_or(Ok(()), |mapping| on_mapping("resize", &mapping))
    }

    fn map(&self, header: &Header, passphrases: &[String]) -> Result<Option<PathBuf>> {
        let (path, EncryptedLabel { osd, disk, .. }) = (self.path(), &self.label);
        let name =
            format!("nacre-osd.{osd}-{disk:.8}-{}", path.file_name().unwrap_or_default().display());
        for passphrase in passphrases {
            match (header.map(&path, &name, passphrase), self.plaintext()) {
                // Another process may have been faster.
                (_, Some(plaintext)) => return Ok(Some(plaintext)),
                (opened, None) => opened?,
            };
        }
        Ok(None)
    }

    pub(crate) fn question(&self) -> Result<GetDiskKeys> {
        let (osd, disk) = (self.label.osd, self.label.disk.clone());
        Ok(GetDiskKeys { osd, disk, wrapped: self.header().wrapped()? })
    }

    /// Gets the key from the monitors, and returns the plaintext device.
    pub fn unlock(&self, credentials: &Credentials) -> Result<PathBuf> {
        let unlock = || {
            let keys = ask(credentials, &self.question()?)?;
            self.map(&self.header(), &[keys.passphrases, keys.unwrapped].concat())?.context(
                "the monitors' key does not open it: run `nacre device mount --key FILE` with the recovery key",
            )
        };
        let failed =
            || format!("cannot unlock osd.{} on {}", self.label.osd, self.path().display());
        self.plaintext().map_or_else(|| unlock().with_context(failed), Ok)
    }

    /// Unlocks it without the monitors.
    pub fn recover(&self, keys: &[RecoveryKey]) -> Result<PathBuf> {
        let unwrap =
            |one: &String| keys.iter().find_map(|key| key.unwrap_disk_key(&self.label.disk, one));
        let passphrases = Vec::from_iter(self.header().wrapped()?.iter().filter_map(unwrap));
        self.map(&self.header(), &passphrases)?.with_context(|| {
            format!(
                "the recovery key does not open osd.{} on {}. `nacre ca rotate` replaces that key: \
                 put all keys of cluster {} into the file",
                self.label.osd,
                self.path().display(),
                self.label.fsid
            )
        })
    }
}

/// dm-crypt refuses a device that ends within a sector, as a partition often does once it has grown.
fn sector_bytes(device: &BlockDevice, osd_uuid: &str) -> u64 {
    let may_grow_oddly = device.attribute("partition").is_some()
        && nacre_maps::shared_disk(osd_uuid).is_none()
        && device.attribute("../queue/logical_block_size").is_some_and(|bytes| bytes == "512");
    if may_grow_oddly || !device.size_bytes().is_multiple_of(4096) { 512 } else { 4096 }
}

/// Samples a disk that has no signature, most densely near its start, for earlier content.
fn has_remnants(path: &Path, bytes: u64) -> Result<bool> {
    let (file, mut sample) = (File::open(path)?, [0; SECTOR]);
    for number in 0..SAMPLES {
        file.read_exact_at(
            &mut sample,
            HEADER_BYTES + (bytes - HEADER_BYTES) / SAMPLES.pow(2) * number.pow(2),
        )?;
        if sample != [0; SECTOR] {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Overwrites all that follows the header, which would otherwise keep its earlier plaintext.
fn erase(file: &File, bytes: u64) -> Result<()> {
    for at in (HEADER_BYTES..bytes).step_by(ERASE_STEP as usize) {
        let zero =
            |how| fallocate(file, how | FallocateFlags::KEEP_SIZE, at, ERASE_STEP.min(bytes - at));
        // A device accepts the first request only if it then returns zeroes.
        zero(FallocateFlags::PUNCH_HOLE).or_else(|_| zero(FallocateFlags::ZERO_RANGE))?;
    }
    Ok(())
}

/// Encrypts the device of `options`, and has `fill` create the whole disk inside. `credentials` are
/// the new OSD's. Until the last write, the device counts as empty.
pub fn format(
    options: &FormatOsd,
    credentials: &Credentials,
    fill: impl FnOnce(&FormatOsd) -> Result<Label>,
) -> Result<Label> {
    let device = options.device.as_deref().and_then(BlockDevice::at);
    let device = device.context("only a block device can be encrypted")?;
    let (path, bytes, disk) = (device.path(), device.size_bytes(), disk_id(&options.uuid));
    let names =
        format!("--uuid {disk} --label nacre-{} --subsystem nacre:{}", options.osd, options.fsid);
    ask(credentials, &CreateDiskKey { secret: crate::random_hex()? })?;
    let keys = ask(credentials, &GetDiskKeys { osd: options.osd.0, disk, wrapped: Vec::new() })?;
    let header = Header::create(&names, sector_bytes(&device, &options.uuid), &keys)?;
    let mut content = vec![0; HEADER_BYTES as usize];
    header.0.read_exact_at(&mut content, 0)?;
    let magic = EncryptedLabel::UNFINISHED;
    let unfinished = [magic, &content[magic.len()..SECTOR]].concat();

    let mut exclusive = FileDisk::open(&path)?;
    exclusive.clear_to(options.wipe.as_deref(), &unfinished)?;
    let (file, label) = (File::options().write(true).open(&path)?, EncryptedLabel::of(&path));
    let new = Encrypted { device, label: label.context("it does not keep what is written")? };
    drop(exclusive);
    if options.wipe.is_some() || has_remnants(&path, bytes)? {
        eprintln!(
            "erasing the earlier content of {}, which can take hours on a hard disk",
            path.display()
        );
        erase(&file, bytes).with_context(|| format!("cannot erase {}", path.display()))?;
    }
    let inner =
        new.map(&Header(header.path()), &keys.passphrases)?.context("its new key is refused")?;
    let finish = || {
        let (plain, bytes) = (File::options().write(true).open(&inner)?, bytes - HEADER_BYTES);
        for at in [0, bytes - ZEROED_BYTES] {
            plain.write_all_at(&vec![0; ZEROED_BYTES as usize], at)?;
        }
        plain.sync_all()?;
        let label =
            fill(&FormatOsd { device: Some(inner.clone()), wipe: None, bytes, ..options.clone() })?;
        ensure!(
            EncryptedLabel::of(&path).as_ref() == Some(&new.label),
            "another machine that reaches this disk has begun to format it too"
        );
        for range in [SECTOR..content.len(), 0..SECTOR] {
            file.write_all_at(&content[range.clone()], range.start as u64)?;
            file.sync_all()?;
        }
        Ok(label)
    };
    finish().inspect_err(|_| drop(lock(&options.uuid)))
}
