//! What a clone costs: to make, whatever the image's size, and at the first write to each object.

use super::{Args, median};
use anyhow::ensure;
use nacre_tests::cluster::Cluster;
use nacre_tests::nbd::NbdClient;
use std::time::{Duration, Instant};

const SIZE: &str = "100G";
const OBJECT_BYTES: u64 = 4 << 20;
/// Written in full in both images; far more than the first writes that share a moment's noise.
const OBJECTS: u64 = 200;
const CLONES: usize = 30;
const PATIENCE: Duration = Duration::from_secs(60);

pub fn run(args: &Args) -> anyhow::Result<()> {
    let mut cluster = Cluster::up(&["--osds", "3", "--size", "6G"])?;
    for (key, value) in &args.set {
        cluster.nacre(&["config", "set", "osd", key, value])?;
    }
    cluster.nacre(&["pool", "create", "rbd"])?;
    let socket = cluster.serve_nbd()?;
    let open = |image: &str| NbdClient::connect(&socket, image, PATIENCE);
    for image in ["rbd/source", "rbd/plain"] {
        cluster.nacre(&["image", "create", image, "--size", SIZE])?;
        let mut client = open(image)?;
        for object in 0..OBJECTS {
            client.write(object * OBJECT_BYTES, &vec![object as u8; OBJECT_BYTES as usize])?;
        }
    }
    cluster.nacre(&["image", "snap", "create", "rbd/source@s"])?;

    let (mut cloning, mut asking) = (Vec::new(), Vec::new());
    for at in 0..CLONES {
        cloning.push(took(|| {
            cluster.nacre(&["image", "clone", "rbd/source@s", &format!("rbd/clone{at}")])
        })?);
        asking.push(took(|| cluster.nacre(&["image", "info", "rbd/source"]))?);
    }
    for (what, times) in [("clone", cloning), ("info, which changes nothing", asking)] {
        let quickest = times.iter().copied().fold(f64::MAX, f64::min) / 1e3;
        println!(
            "the whole command {what}, {SIZE}: {:.1} ms, the quickest {quickest:.1}",
            median(times) / 1e3
        );
    }

    let (mut clone, mut plain) = (open("rbd/clone0")?, open("rbd/plain")?);
    let (mut first, mut second, mut usual) = (Vec::new(), Vec::new(), Vec::new());
    for object in 0..OBJECTS {
        let offset = object * OBJECT_BYTES + (1 << 20);
        first.push(took(|| clone.write(offset, &[1; 4096]))?);
        usual.push(took(|| plain.write(offset, &[1; 4096]))?);
        second.push(took(|| clone.write(offset + 8192, &[1; 4096]))?);
    }
    ensure!(clone.read(0, 4096)? == [0; 4096], "the clone does not hold what its source did");
    let (first, second, usual) = (median(first), median(second), median(usual));
    println!("4 KiB write to an object of a plain image: {usual:.0} us");
    println!("the first to an object of a clone: {first:.0} us, {:.2} times that", first / usual);
    println!("the second: {second:.0} us, {:.2} times", second / usual);
    Ok(())
}

/// Microseconds.
fn took<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64() * 1e6)
}
