//! A whole disk that becomes larger, and one that is replaced.

use crate::whole_disks::{Site, TIMEOUT};
use anyhow::{Result, ensure};
use nacre_admin::osd::Fullness;
use nacre_tests::cluster::{alone, says, wait_for};

#[test]
fn a_replacement_keeps_the_number_and_its_store_grows_past_the_index() -> Result<()> {
    let _alone = alone();
    let Some(mut site) = Site::new("127.0.53", &["a", "b", "c"])? else { return Ok(()) };
    site.run("1", "nacre init --disk $a --disk $b")?;
    site.fill("--size 2 --min-size 1")?;
    site.wait_clean()?;
    site.run("1", "nacre device eject osd.0 --dir h1")?;
    site.refuses("1", "nacre osd replace osd.0", &["only one running replica"])?;
    site.run("1", "nacre osd replace osd.0 --yes-i-really-mean-it")?;
    // This leaves 447 MiB for data. The test later writes 456.
    says(&site.join("1", "--disk $c --index-size 512M")?, &["osd.0"])?;
    site.new_token()?;
    site.refuses("1", "nacre join TOKEN --disk $a", &["removed from the cluster"])?;
    site.wait_clean()?;

    site.run("1", "truncate -s +256M c; losetup --set-capacity $c")?;
    site.run("1", "nacre host stop osd.0 --dir h1; nacre host start --dir h1")?;
    wait_for("the new size", TIMEOUT, || {
        let df: Fullness = serde_json::from_str(&site.run("1", "nacre osd df --json")?)?;
        let (grown, other) = (&df.nodes[0], &df.nodes[1]);
        ensure!((grown.kb, grown.crush_weight) == (other.kb, other.crush_weight), "{df:?}");
        Ok(true)
    })?;
    site.wait_clean()?;
    site.run("1", "nacre host stop osd.1 --dir h1; cat $(yes sample | head -8) > large")?;
    site.run("1", "for n in $(seq 19); do nacre object put p/large$n large; done")?;
    site.cut_power("1")?;
    says(&site.run("1", "nacre osd fsck h1/osd.0")?, &[" 0 errors"])?;
    site.run("1", "nacre host start mon.h1 osd.0 --dir h1")?;
    site.run("1", "nacre object get p/large19 - | cmp - large")?;
    site.verify()
}

#[test]
fn a_replacement_that_has_not_booted_keeps_its_number() -> Result<()> {
    let _alone = alone();
    let Some(mut site) = Site::new("127.0.54", &["a", "b", "c", "d"])? else { return Ok(()) };
    site.run("1", "nacre init --disk $a --disk $b")?;
    site.run(
        "1",
        "nacre device eject osd.0 --dir h1; nacre osd replace osd.0; nacre osd set noup",
    )?;
    site.new_token()?;
    let join = "nacre join TOKEN --disk $c --disk $d";
    for osd in ["osd.0", "osd.2"] {
        let mut waiting = site.shell("1", &format!("exec {join}")).spawn()?;
        let pid = site.path(&format!("h1/pids/{osd}"));
        let started = wait_for(osd, TIMEOUT, || Ok(!std::fs::read(&pid)?.is_empty()));
        waiting.kill()?;
        waiting.wait()?;
        started?;
    }
    site.run("1", "nacre osd unset noup")?;
    site.run("1", join)?;
    wait_for("three OSDs", TIMEOUT, || {
        let df: Fullness = serde_json::from_str(&site.run("1", "nacre osd df --json")?)?;
        Ok(df.nodes.len() == 3 && df.nodes.iter().all(|osd| osd.status == "up"))
    })
}
