//! The container image, as far as it goes without an engine: what it holds runs.
//!
//! ```text
//! cargo test --release -p nacre-tests --test kubernetes -- --ignored image::
//! ```

use anyhow::Context as _;
use nacre_tests::tool::{installed, nacre, run};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

fn image(out: &Path) -> anyhow::Result<String> {
    run(Command::new(env!("CARGO"))
        .args(["xtask", "image"])
        .arg(out)
        .env("NACRE_BIN", nacre())
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")))
}

fn unpack(archive: &Path, into: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(into)?;
    run(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(into)).map(drop)
}

#[test]
#[ignore = "downloads Debian's packages twice"]
fn the_image_runs_what_the_daemons_need_and_is_the_same_each_time() -> anyhow::Result<()> {
    if !["apt-get", "dpkg-deb", "unshare"].into_iter().all(installed) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let (one, two) = (folder.path().join("one.tar"), folder.path().join("two.tar"));
    image(&one)?;
    image(&two)?;
    assert!(std::fs::read(&one)? == std::fs::read(&two)?, "two images of the same differ");

    let (layout, root) = (folder.path().join("layout"), folder.path().join("root"));
    unpack(&one, &layout)?;
    // As Docker finds the layers; the others go by `index.json`.
    let manifest: Value = serde_json::from_slice(&std::fs::read(layout.join("manifest.json"))?)?;
    let layers = manifest[0]["Layers"].as_array().context("an image has layers")?;
    for layer in layers {
        unpack(&layout.join(layer.as_str().context("a layer is a path")?), &root)?;
    }
    let within = |line: &str| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--root"]).arg(&root).args(line.split(' '));
        command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        let output = command.output()?;
        anyhow::ensure!(output.status.success(), "{line}: {output:?}");
        Ok(())
    };
    for line in [
        "nacre --version",
        "mkfs.ext4 -V",
        "mkfs.xfs -V",
        "mkfs.btrfs --version",
        "cryptsetup --version",
        "e2fsck -V",
        "xfs_growfs -V",
        "btrfs --version",
        "blkid --version",
        "losetup --version",
        "mount --version",
        "umount --version",
        "unshare --version",
        "fusermount3 --version",
        "wipefs --version",
        "cp --version",
        "sync --version",
        "ganesha.nfsd -v",
        "sh -c ls",
        "grep -q BEGIN.CERTIFICATE /etc/ssl/certs/ca-certificates.crt",
    ] {
        within(line)?;
    }
    Ok(())
}
