//! The commands by which Nacre's own programs store and replace keys. They are not a public API.
//! `docs/internals/keys.md` describes the protocols.

use crate::{Answer, Word};
use nacre_types::{EntityName, OsdId, fnv1a64};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Asks one monitor for a list of [`Presented`], with its own certificate first.
pub const LIST_CERTIFICATES: &str = "local certificates";

/// The certificate that a connected peer has shown.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Presented {
    pub entity: String,
    pub host: String,
    /// The generation of the CA that it names as its issuer.
    pub ca: u64,
    pub issue_number: u64,
}

/// Shows the rotations that have begun, and the encrypted disks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Keys {
    /// The certificates of the trusted CAs, newest first.
    pub ca: String,
    pub is_ca_rotating: bool,
    /// The entities that have no certificate of the new CA yet, without the monitors.
    pub unrenewed: Vec<String>,
    /// The entities whose credentials are being replaced, with the first issue number that stays.
    pub credentials: BTreeMap<String, u64>,
    /// The lowest valid issue numbers of daemons, and of the hosts of their disks. An administrator
    /// also gets those of clients.
    pub first_issues: BTreeMap<String, u64>,
    pub disks: Vec<Disk>,
}

impl Answer for Keys {}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Disk {
    pub osd: u32,
    /// It is meant to open with both an old and a new key.
    pub is_rotating: bool,
    /// Its header has exactly the keys that it is meant to have.
    pub is_current: bool,
}

/// Adds a CA, which signs all certificates from now on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateCa {
    pub cert: String,
    pub secret: String,
    /// The monitors sign this to prove that the CA is usable.
    pub csr: String,
}

/// Stops trusting the old CA.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FinishCa {}

/// Marks an entity's present certificates as old, or with `finish` revokes those.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateCredential {
    pub entity: Word<EntityName>,
    pub finish: bool,
}

/// Returns a pool's root keys, one for each CA that the cluster has had, oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetRootKeys {
    pub pool: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct RootKeys(pub Vec<[u8; 32]>);

impl Answer for RootKeys {}

/// The UUID in the LUKS header of an OSD. It is the OSD's own, unless that has another form.
pub fn disk_id(osd_uuid: &str) -> String {
    let is_hex = osd_uuid.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-'));
    if is_hex && osd_uuid.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
        return osd_uuid.into();
    }
    let half = |salt: &str| fnv1a64([salt, osd_uuid].concat().as_bytes());
    let digits = format!("{:016x}{:016x}", half("a"), half("b"));
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-")
}

/// The entity as which a host asks for the key of one disk. It can do nothing else.
pub fn unlocker(osd: OsdId, disk: &str) -> EntityName {
    EntityName::Client(format!("unlock-{osd}-{}", disk.rsplit('-').next().unwrap_or_default()))
}

/// Stores the first key of the sender's disk. A key that is stored already stays.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateDiskKey {
    pub secret: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetDiskKeys {
    pub osd: u32,
    pub disk: String,
    /// What the disk's header has as [`DiskKeys::wrapped`].
    pub wrapped: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct DiskKeys {
    /// The passphrases that the disk is meant to have, newest first.
    pub passphrases: Vec<String>,
    /// Each of them, encrypted with each recovery key.
    pub wrapped: Vec<String>,
    /// The passphrases in the request. They differ if the monitors have lost a rotation.
    pub unwrapped: Vec<String>,
    /// What to confirm once the header is up to date, unless that is confirmed already.
    pub unconfirmed: Option<String>,
}

impl Answer for DiskKeys {}

/// Reports that the sender's disk has the keys of [`DiskKeys::unconfirmed`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConfirmDiskKeys {
    pub tag: String,
}

/// Issues the certificate of the sender's [`unlocker`], and revokes the earlier ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BindDisk {
    pub csr: String,
}

/// Gives disks a second key that is derived from `secret`. Without that, drops their old keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateDiskKeys {
    pub osds: Vec<u32>,
    pub secret: Option<String>,
}

/// Returns the key to the OSDs' copy of the monitors' state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetRecoveryKey {}

/// The reply to [`GetRecoveryKey`].
#[derive(Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryKeyText {
    pub key: String,
}

impl RecoveryKeyText {
    /// The reply with this key.
    pub fn new(key: String) -> RecoveryKeyText {
        RecoveryKeyText { key }
    }
}

impl Answer for RecoveryKeyText {}
