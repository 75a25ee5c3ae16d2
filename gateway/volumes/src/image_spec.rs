//! Images and snapshots by name: `POOL/IMAGE` and `POOL/IMAGE@SNAP`.

use crate::opening::beside_others;
use nacre_client::Cluster;
use nacre_client::image::snapshot_together;
use std::str::FromStr;

#[derive(Clone, Debug)]
pub struct ImageSpec {
    /// `POOL`, or `POOL/NAMESPACE`.
    pub pool: String,
    pub image: String,
    pub snapshot: Option<String>,
}

impl FromStr for ImageSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<ImageSpec, String> {
        let bad = || format!("'{text}' is not an image name: write POOL/IMAGE or POOL/IMAGE@SNAP");
        let (pool, rest) = text.rsplit_once('/').ok_or_else(bad)?;
        let (image, snapshot) = match rest.split_once('@') {
            Some((image, snapshot)) => (image, Some(snapshot.to_string())),
            None => (rest, None),
        };
        if pool.is_empty() || image.is_empty() || snapshot.as_deref() == Some("") {
            return Err(bad());
        }
        Ok(ImageSpec { pool: pool.into(), image: image.into(), snapshot })
    }
}

impl std::fmt::Display for ImageSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.pool, self.image)?;
        self.snapshot.iter().try_for_each(|snapshot| write!(f, "@{snapshot}"))
    }
}

/// Takes these snapshots, all of one moment. `command` is what others see as having the images
/// open.
pub async fn snapshot_group(
    cluster: &Cluster,
    snapshots: &[ImageSpec],
    command: &str,
) -> nacre_client::Result<()> {
    let mut members = Vec::new();
    let taken = async {
        for spec in snapshots {
            let pool = cluster.image_pool(&spec.pool).await?;
            let image = pool.open_image(&spec.image, beside_others(command)).await?;
            members.push((image, spec.snapshot.clone().unwrap_or_default()));
        }
        snapshot_together(&members).await.map(drop)
    };
    let mut result = taken.await;
    for (image, _) in &members {
        result = result.and(image.close().await);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn specs_name_pool_image_and_snapshot() {
        let spec: ImageSpec = "rbd/vm@monday".parse().unwrap();
        assert_eq!(
            (spec.pool.as_str(), spec.image.as_str(), spec.snapshot.as_deref()),
            ("rbd", "vm", Some("monday"))
        );
        assert_eq!("rbd/vm".parse::<ImageSpec>().unwrap().to_string(), "rbd/vm");
        let spec: ImageSpec = "rbd/team/vm".parse().unwrap();
        assert_eq!((spec.pool.as_str(), spec.image.as_str()), ("rbd/team", "vm"));
        for bad in ["", "vm", "/vm", "rbd/", "rbd/vm@", "rbd/team/"] {
            assert!(bad.parse::<ImageSpec>().is_err(), "{bad}");
        }
    }
}
