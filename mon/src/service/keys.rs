//! The records of keys and their rotations. A name that ends with `/` is a prefix.

use super::Service;

/// The certificates and the private keys of the CAs, newest first, once the first one is replaced.
pub(crate) const CA_CERTS: &str = "ca/certs";
pub(crate) const CA_KEYS: &str = "ca/keys";
/// The entities that have got a certificate of the new CA while the old one is trusted too.
pub(crate) const RENEWED: &str = "ca/renewed/";
/// By entity, the first issue number that stays valid when its rotation is finished.
pub(crate) const CREDENTIALS: &str = "credential/";
/// The secrets of the S3 root keys after the first, separated by spaces.
pub(crate) const S3_SECRETS: &str = "s3";
/// By `OSD/DISK_ID`, a disk's passphrases, newest first and separated by spaces.
pub(crate) const DISKS: &str = "disk/";
/// By `OSD/DISK_ID`, the tag of the keys that the disk's header was last reported to have.
pub(crate) const CONFIRMED: &str = "confirmed/";
/// By a disk's ID: its OSD was removed, so its header is never decrypted again.
pub(crate) const DESTROYED: &str = "destroyed/";

/// The first PEM block of a text, and the rest if there is another.
pub(crate) fn split_pem(text: &str) -> (&str, Option<&str>) {
    let second = text.match_indices("-----BEGIN").nth(1);
    second.map_or((text, None), |(at, _)| (&text[..at], Some(&text[at..])))
}

impl Service {
    /// The value of a record, which is empty if there is none.
    pub fn key(&self, name: &str) -> &str {
        self.support.keys.get(name).map_or("", String::as_str)
    }

    /// The rest of the name, and the value, of each record with this prefix.
    pub fn keys_in(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        let from = self.support.keys.range(prefix.to_owned()..);
        from.map_while(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }

    /// The certificates and the keys of the trusted CAs, newest first.
    pub fn authority(&self) -> (&str, &str) {
        match self.key(CA_CERTS) {
            "" => (&self.ca_cert_pem, &self.ca_key_pem),
            certificates => (certificates, self.key(CA_KEYS)),
        }
    }

    pub fn is_ca_rotating(&self) -> bool {
        split_pem(self.key(CA_CERTS)).1.is_some()
    }
}
