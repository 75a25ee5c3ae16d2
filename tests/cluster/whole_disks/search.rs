//! Which devices the search for a whole disk reads.

use crate::whole_disks::Site;
use anyhow::{Context as _, Result, ensure};
use nacre_runtime::disk::Label;
use nacre_tests::cluster::{Cluster, alone};
use nacre_tests::files::Mounted;
use nacre_tests::mounts::LoopDevice;

#[test]
fn a_loop_device_on_a_mount_of_a_cluster_is_not_searched() -> Result<()> {
    let _alone = alone();
    let Some(site) = Site::new("127.0.50", &["a"])? else { return Ok(()) };
    site.run("1", "nacre init --disk $a && nacre host stop --dir h1")?;
    let real = site.devices[0].1.path();
    let label = Label::of_ready(real).context("no label")?;

    // A client's file that begins like that disk.
    let cluster = Cluster::up(&["--size", "1G", "--fs"])?;
    let mount = Mounted::new(&cluster, "mount")?;
    let file = mount.path("guest");
    site.run("1", &format!("head -c 1M a >{0} && truncate -s 1G {0}", file.display()))?;
    let guest = LoopDevice::attach(&file)?;
    ensure!(Label::of_ready(guest.path()) == Some(label));
    site.run("1", "nacre host start --dir h1 && nacre host stop --dir h1")?;

    // The same bytes elsewhere are a copy of the disk.
    site.run("1", "head -c 1M a >copy && truncate -s 1G copy")?;
    let _copy = LoopDevice::attach(&site.path("copy"))?;
    site.refuses("1", "nacre host start --dir h1", &["several disks"])
}
