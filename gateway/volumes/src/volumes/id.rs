//! Ids of volumes: `1:CLUSTER:POOL:IMAGE`, which a rename does not change. `:NAMESPACE` may follow.
//!
//! That of an encrypted volume begins with `e:`. A node of 0.2.0 then does not find the volume, which
//! it would otherwise use without encryption.

use std::fmt;
use std::str::FromStr;

/// Of the cluster's id: enough to tell clusters apart that one machine or Kubernetes uses.
const CLUSTER_DIGITS: usize = 8;

/// An image by what does not change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeId {
    pub cluster: String,
    pub pool: u32,
    pub image: String,
    pub namespace: String,
}

impl VolumeId {
    pub fn new(fsid: &str, pool: u32, namespace: &str, image: &str) -> VolumeId {
        VolumeId { cluster: short(fsid), pool, image: image.into(), namespace: namespace.into() }
    }

    pub(super) fn handle(&self, is_encrypted: bool) -> String {
        if is_encrypted { self.to_string().replacen('1', "e", 1) } else { self.to_string() }
    }

    pub fn is_of(&self, fsid: &str) -> bool {
        self.cluster == short(fsid)
    }
}

pub(super) fn short(fsid: &str) -> String {
    fsid.chars().filter(char::is_ascii_hexdigit).take(CLUSTER_DIGITS).collect()
}

impl fmt::Display for VolumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1:{}:{}:{}", self.cluster, self.pool, self.image)?;
        if self.namespace.is_empty() { Ok(()) } else { write!(f, ":{}", self.namespace) }
    }
}

impl FromStr for VolumeId {
    type Err = ();

    fn from_str(text: &str) -> Result<VolumeId, ()> {
        let mut parts = text.split(':');
        let mut next = || parts.next().ok_or(());
        let (version, cluster, pool, image) = (next()?, next()?, next()?, next()?);
        let namespace = next().unwrap_or_default();
        let hex = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit());
        if !matches!(version, "1" | "e") || !hex(cluster) || !hex(image) || parts.next().is_some() {
            return Err(());
        }
        let pool = pool.parse().map_err(|_| ())?;
        Ok(VolumeId {
            cluster: cluster.into(),
            pool,
            image: image.into(),
            namespace: namespace.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_read_as_they_are_written() {
        let id = VolumeId::new("9a3f51c2-77aa-4c6e-8f6e-0123456789ab", 3, "", "00ffee0123456789");
        assert_eq!(id.to_string(), "1:9a3f51c2:3:00ffee0123456789");
        assert_eq!(id.to_string().parse(), Ok(id));
        for bad in ["", "rbd/db", "2:9a3f51c2:3:00", "1:9a3f51c2:3", "1:9a:x:00", "1:9a:3:00:a:b"] {
            assert!(bad.parse::<VolumeId>().is_err(), "{bad}");
        }
    }
}
