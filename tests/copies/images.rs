//! Images that move in and out as streams and virtual disks. `tests/ceph/streams` has a real Ceph.

use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, fails, says, send_signal, wait_for};
use nacre_tests::node::Process;
use nacre_tests::sample::noise;
use nacre_tests::tool::{installed, nacre, run};
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};
use std::time::Duration;

const MIB: u64 = 1 << 20;

fn start() -> Result<Cluster> {
    let cluster = Cluster::up(&["--mons", "1", "--osds", "1", "--size", "1G"])?;
    cluster.line("config set global mon_allow_pool_size_one true")?;
    cluster.line("pool create rbd --size 1 --pg-num 4")?;
    std::fs::write(cluster.path("ceph.conf"), "")?;
    for name in ["nacre", "rbd"] {
        symlink(nacre(), cluster.path(name))?;
    }
    Ok(cluster)
}

/// Runs each line in a shell. `COMMAND => TEXT` must fail, and print the text.
fn check(cluster: &Cluster, lines: &str) -> Result<()> {
    for line in lines.lines() {
        let (script, error) = line.split_once(" => ").unwrap_or((line, ""));
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", &format!("PATH=$PWD:$PATH; {script}")]);
        shell.current_dir(cluster.path("")).env("CEPH_CONF", "ceph.conf");
        shell.env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"));
        match error {
            "" => drop(run(&mut shell)?),
            _ => says(&fails(&mut shell)?, &[error])?,
        }
    }
    Ok(())
}

/// Writes `NAME.diff`, which ends at the snapshot `NAME`, and `NAME.raw` with its result.
fn diff(
    cluster: &Cluster,
    from: &str,
    name: &str,
    size: u64,
    records: &[(u8, u64, u64)],
) -> Result<()> {
    let mut disk = std::fs::read(cluster.path(&format!("{from}.raw"))).unwrap_or_default();
    let mut stream = b"rbd diff v1\n".to_vec();
    for (tag, text) in [(b"f", from), (b"t", name)].into_iter().filter(|it| !it.1.is_empty()) {
        stream.extend([&tag[..], &(text.len() as u32).to_le_bytes(), text.as_bytes()].concat());
    }
    stream.extend([&b"s"[..], &size.to_le_bytes()].concat());
    disk.resize(size as usize, 0);
    for &(tag, offset, length) in records {
        let data = if tag == b'w' { noise(size + offset, length as usize) } else { Vec::new() };
        stream.extend([&[tag][..], &offset.to_le_bytes(), &length.to_le_bytes(), &data].concat());
        if let Some(part) = disk.get_mut(offset as usize..(offset + length) as usize) {
            part.fill(0);
            part[..data.len()].copy_from_slice(&data);
        }
    }
    stream.push(b'e');
    std::fs::write(cluster.path(&format!("{name}.diff")), stream)?;
    Ok(std::fs::write(cluster.path(&format!("{name}.raw")), disk)?)
}

/// A disk that is written out of order, shrinks and grows again.
fn history(cluster: &Cluster) -> Result<()> {
    let first = [(b'w', 8 * MIB, 9000), (b'w', 4 * MIB - 70_000, 200_000), (b'w', 4 * MIB, 7)];
    diff(cluster, "", "a", 9 * MIB + 512, &first)?;
    diff(cluster, "a", "b", 5 * MIB, &[(b'w', 1, 5000), (b'z', 4 * MIB - 9, 8192)])?;
    diff(cluster, "b", "c", 13 * MIB, &[(b'z', 0, 4 * MIB), (b'w', 13 * MIB - 3, 3)])
}

#[test]
fn diffs_and_format_2_reproduce_every_snapshot() -> Result<()> {
    let mut cluster = start()?;
    history(&cluster)?;
    check(
        &cluster,
        "for s in a b c; do nacre image import-diff $s.diff rbd/vm; done
        rbd snap protect vm@b; rbd image-meta set vm owner alice
        nacre image export --export-format 2 rbd/vm all; rbd import --export-format 2 all copy
        for s in a b c; do rbd export copy@$s - | cmp - $s.raw; done
        rbd export copy - | cmp - c.raw; rbd image-meta get copy owner | grep alice
        rbd snap rm copy@b => protected
        rbd export --export-format 2 vm@b - | nacre image import --format rbd - rbd/older
        rbd export older - | cmp - b.raw
        rbd info older@c => no snapshot
        head -c -1 all | nacre image import --format rbd - rbd/cut => truncated
        rbd info cut => No such file
        nacre image import all rbd/raw 2>&1 | grep -e '--format rbd'; rbd export raw - | cmp - all
        nacre image export-diff --from c rbd/vm@a never => is the newer one
        test ! -e never
        rbd clone vm@b clone; nacre image export-diff rbd/clone - | nacre image import-diff - rbd/x
        rbd export x - | cmp - b.raw
        rbd create -s 1 base; rbd export-diff vm@a - | rbd import-diff - base
        rbd export-diff --pool rbd --from-snap a rbd/vm@c - | rbd import-diff --pool rbd - rbd/base
        rbd export base@c - | cmp - c.raw",
    )?;
    if installed("nbdinfo") && installed("qemu-img") {
        cluster.serve_nbd()?;
        check(&cluster, concat!("bash ", env!("CARGO_MANIFEST_DIR"), "/copies/images/bitmaps"))?;
    }
    Ok(())
}

/// Sends a signal to an import of `b.diff` once that has changed the image.
fn interrupt(cluster: &Cluster, signal: i32) -> Result<()> {
    let mut command = cluster.command(&["image", "import-diff", "-", "rbd/vm"]);
    let mut import = Process(command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?);
    let mut pipe = import.0.stdin.take().expect("it is piped");
    pipe.write_all(&std::fs::read(cluster.path("b.diff"))?)?;
    let has_shrunk = || Ok(cluster.json(&["image", "info", "rbd/vm"])?["size"] == 5 * MIB);
    wait_for("the import", Duration::from_secs(120), has_shrunk)?;
    check(
        cluster,
        "nacre image export rbd/vm half => being imported
        nacre image snap create rbd/vm@half => being imported
        rbd export vm@a - | cmp - a.raw",
    )?;
    send_signal(import.0.id() as i32, signal)?;
    ensure!(!import.0.wait()?.success());
    Ok(())
}

#[test]
fn a_bad_or_interrupted_diff_leaves_the_image_as_it_was() -> Result<()> {
    let cluster = start()?;
    history(&cluster)?;
    diff(&cluster, "a", "lie", MIB, &[(b'w', 0, 10), (b'w', MIB - 1, 2)])?;
    check(
        &cluster,
        "head -c -1 a.diff | nacre image import-diff - rbd/vm => truncated
        rbd info vm => No such file
        nacre image import-diff a.diff rbd/vm
        rbd import-diff a.diff vm => (17)
        rbd import-diff c.diff vm => import the earlier diffs first: (22)
        head -c -1 b.diff | rbd import-diff - vm => truncated
        cat b.diff c.diff | nacre image import-diff - rbd/vm => one stream at a time
        nacre image import-diff lie.diff rbd/vm => exceed the image's size
        nacre image import-diff a.raw rbd/vm => not the output of `export-diff`
        rbd import b.raw used; nacre image import-diff a.diff rbd/used => contains data
        rbd snap create used@a; rbd resize -s 1 --allow-shrink used; rbd resize -s 5 used
        nacre image import-diff b.diff rbd/used => has changed since",
    )?;
    interrupt(&cluster, libc::SIGINT)?;
    check(&cluster, "rbd export vm - | cmp - a.raw")?;
    ensure!(cluster.json(&["image", "info", "rbd/vm"])?["snapshot_count"] == 1);
    interrupt(&cluster, libc::SIGKILL)?;
    check(&cluster, "rbd export vm - | cmp - a.raw")?;
    interrupt(&cluster, libc::SIGKILL)?;
    diff(&cluster, "c", "", MIB, &[(b'w', 0, 10)])?;
    check(
        &cluster,
        "nacre image import-diff b.diff rbd/vm; rbd export vm@b - | cmp - b.raw
        rbd import-diff c.diff vm; rbd export vm@c - | cmp - c.raw
        rbd import-diff .diff vm; rbd export vm - | cmp - .raw",
    )?;
    ensure!(cluster.json(&["image", "info", "rbd/vm"])?["snapshot_count"] == 3);
    Ok(())
}

#[test]
fn virtual_disks_are_converted_on_request_and_open_no_other_file() -> Result<()> {
    if !installed("qemu-img") {
        return Ok(());
    }
    let cluster = start()?;
    history(&cluster)?;
    check(&cluster, "seq 99999 >>a.raw; truncate -s /512 a.raw")?;
    let variants = [
        "qcow2",
        "qcow2 -c",
        "qcow2 -c -o compression_type=zstd",
        "qcow2 -o compat=0.10,cluster_size=512",
        "qcow2 -o cluster_size=2M,preallocation=metadata",
        "qcow2 -o extended_l2=on",
        "vmdk -o zeroed_grain=on",
        "vmdk -o subformat=streamOptimized",
    ];
    for (name, options) in variants.iter().enumerate() {
        let format = options.split(' ').next().unwrap_or_default();
        let zero = if options.contains("stream") { "flush" } else { "write -z 4M 68k" };
        let lines = format!(
            "qemu-img convert -O {options} a.raw {name}; qemu-io -c '{zero}' {name}
            nacre image import --format {format} {name} rbd/{name}
            qemu-img convert -O raw {name} expected; rbd export {name} - | cmp - expected
            head -c $(($(stat -c %s {name}) * 2 / 3)) {name} >cut
            nacre image import --format {format} cut rbd/bad => truncated"
        );
        check(&cluster, &lines)?;
    }
    check(
        &cluster,
        "nacre image import 0 rbd/raw 2>&1 | grep -e '--format qcow2'; rbd export raw - | cmp - 0
        nacre image import --format raw 6 rbd/quiet 2>said; test ! -s said
        nacre image import --format qcow2 6 rbd/bad => looks like a VMDK file
        nacre image import --format qcow2 <(cat 0) rbd/bad => needs a file
        gzip <0 >x; nacre image import --format qcow2 x rbd/bad => decompress it
        qemu-img create -f vdi x 1M; nacre image import x rbd/vdi 2>&1 | grep 'a VDI file'
        qemu-img create -f qcow2 -F raw -b a.raw x
        nacre image import --format qcow2 x rbd/bad => backing file
        qemu-img create -f qcow2 -o data_file=data x 1M
        nacre image import --format qcow2 x rbd/bad => external data file
        qemu-img create -f vmdk -F vmdk -b 6 x
        nacre image import --format vmdk x rbd/bad => backing file
        qemu-img create -f vmdk -o subformat=twoGbMaxExtentSparse x.vmdk 1M
        nacre image import --format vmdk x.vmdk rbd/bad => in other files
        nacre image import --format vmdk x-s001.vmdk rbd/bad => in other files
        rbd info bad => No such file",
    )
}
