//! One disk with two OSDs, from `init` to `device wipe`. The pool has one copy.

use crate::whole_disks::Site;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{alone, says};
use nacre_tests::mounts::LoopDevice;
use serde_json::Value;

fn plug(site: &mut Site) -> Result<()> {
    site.devices.push(("a".into(), LoopDevice::attach_with_partitions(&site.path("a"))?));
    Ok(())
}

fn json(site: &Site, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&site.run("1", line)?)?)
}

#[test]
fn the_osds_of_a_disk_are_created_moved_and_wiped_together() -> Result<()> {
    let _alone = alone();
    let Some(mut site) = Site::new("127.0.93", &[])? else { return Ok(()) };
    // Old data where the second partition will begin.
    site.run("1", "echo old | dd of=a bs=1M seek=1025; truncate -s 2050M a")?;
    plug(&mut site)?;
    let init = "nacre init --disk $a --osds-per-disk 2";
    site.refuses("1", "nacre init --disk $a --osds-per-disk 3", &["too small for 3"])?;
    site.refuses("1", "nacre init --disk h1.disk --osds-per-disk 2", &["entire disk"])?;
    site.refuses("1", &format!("{init} --index-in-dir"), &["leave out --index-in-dir"])?;
    site.refuses("1", &format!("{init} --index-size 600M"), &["each partition"])?;

    site.run("1", "nacre init; nacre crush create-rule flat --type osd")?;
    site.run("1", "nacre pool create q --pg-num 1 --rule flat")?;
    site.refuses("1", init, &["no disk was changed", "rule 'flat' of pool 'q'"])?;
    says(&site.run("1", "nacre device ls $a")?, &["free"])?;
    site.run("1", "nacre pool set q rule replicated_rule")?;

    // The command is killed while it formats the second partition.
    let mkfs =
        "#!/bin/sh\ncase $* in *osd.1*) kill -9 $PPID; exit 1;; esac\nexec /sbin/mkfs.ext4 \"$@\"";
    std::fs::write(site.path("mkfs"), mkfs)?;
    site.run("1", &format!("install mkfs bin1/mkfs.ext4; {init} || rm bin1/mkfs.ext4"))?;
    ensure!(site.path("h1/osd.0").exists() && !site.path("h1/osd.1").exists());
    says(&site.run("1", init)?, &["osd.0, osd.1."])?;
    says(&site.run("1", "sfdisk --verify a")?, &["no errors"])?;
    site.fill("--size 1 --min-size 1")?;

    says(&site.run("1", "nacre device ls $a")?, &["used by", "for 2 OSDs, osd.0, osd.1"])?;
    says(&site.run("1", "nacre check --disk $a --dir h1 || true")?, &["used by osd.1"])?;
    site.refuses("1", "nacre pool set q rule flat", &["two replicas"])?;
    site.refuses("1", "nacre osd ok-to-stop osd.0", &["osd.1 on the same disk"])?;
    site.refuses("1", "nacre device convert $a --dir h1", &["already"])?;
    let contents = "gpt,nacre:osd.0,nacre:osd.1";
    site.refuses("1", &format!("nacre device wipe $a {contents}"), &["in use"])?;

    // It moves to another host, which names only one partition.
    says(&site.run("1", "nacre device eject osd.1 --dir h1")?, &["osd.0, osd.1"])?;
    site.unplug("a")?;
    plug(&mut site)?;
    says(&site.run("3", "nacre device mount $a --dir h3")?, &["h3/osd.0", "h3/osd.1"])?;
    site.run("3", "nacre device eject $a --dir h3")?;
    site.machines.types("1", "nacre host add --osds-only")?;
    site.refuses("2", &format!("nacre join TOKEN --disk $a={contents}"), &["is a member"])?;
    site.refuses("2", "nacre join TOKEN --disk $a --osds-per-disk 1", &["for 2 OSDs"])?;
    says(&site.run("2", "nacre join TOKEN --disk ${a}p2")?, &["osd.0, osd.1"])?;
    site.verify()?;
    for id in 0..2 {
        let place = json(&site, &format!("nacre osd find {id} --json"))?;
        ensure!(place["crush_location"]["host"] == "h2", "{place}");
    }

    // One OSD is replaced, and the new one is a sibling too.
    site.run("2", "nacre host stop osd.1 --dir h2; nacre osd down osd.1")?;
    site.run("2", "nacre osd rm osd.1 --destroy-last-copy")?;
    let format = "nacre osd format ${a}p2 --wipe nacre:osd.1 --dir alone";
    site.refuses("2", format, &["partitioned for several OSDs"])?;
    site.machines.types("1", "nacre host add --osds-only")?;
    says(&site.run("2", "nacre join TOKEN --disk ${a}p2=nacre:osd.1")?, &["with osd.1."])?;
    site.refuses("1", "nacre osd safe-to-destroy osd.0", &["osd.1 on the same disk"])?;

    site.machines.power_off("2")?;
    site.refuses("2", "nacre device wipe $a gpt", &["last copy", contents])?;
    site.run("2", &format!("nacre device wipe $a {contents}"))?;
    ensure!(json(&site, "nacre device ls $a --json")?[0]["available"] == true);
    for index_mib in [768, 1792] {
        site.run("2", &format!("cmp --ignore-initial={index_mib}M:0 --bytes=256M a /dev/zero"))?;
    }
    // The host forgets both, also without the disk.
    site.unplug("a")?;
    says(&site.run("2", "nacre device eject osd.0 --dir h2")?, &["osd.0, osd.1"])
}

#[test]
fn health_names_a_disk_whose_partitions_have_all_replicas() -> Result<()> {
    let _alone = alone();
    let Some(mut site) = Site::new("127.0.164", &[])? else { return Ok(()) };
    site.run("1", "truncate -s 2060M a; printf ',1G\\n,1G\\n' | sfdisk -q a")?;
    plug(&mut site)?;
    site.run("1", "partx --update $a; nacre init --disk ${a}p1 --disk ${a}p2")?;
    site.run("1", "nacre pool create p --size 2 --pg-num 4")?;
    let disk = site.run("1", "printf %s $a")?;
    let health = site.run("1", "nacre health detail || true")?;
    says(&health, &["POOL_SHARED_DISK", &format!("4 PGs depend on {disk} of")])
}
