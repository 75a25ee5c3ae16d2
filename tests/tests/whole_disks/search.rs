//! Which devices the search for a whole disk reads.

use crate::Site;
use anyhow::{Context as _, Result, ensure};
use nacre_runtime::disk::Label;
use nacre_runtime::driver::find_whole_disk;
use nacre_tests::cluster::{Cluster, alone};
use nacre_tests::files::Mounted;
use nacre_tests::mounts::LoopDevice;

#[test]
fn a_loop_device_on_a_mount_of_a_cluster_is_searched_only_by_name() -> Result<()> {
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
    ensure!(find_whole_disk(label.osd, &label.uuid, None)?.as_deref() == Some(real));
    let named = find_whole_disk(label.osd, &label.uuid, Some(guest.path()));
    ensure!(named.is_err_and(|error| error.to_string().contains("several disks")));
    Ok(())
}
