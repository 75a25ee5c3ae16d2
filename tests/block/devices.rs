//! Images as block devices: forced unmap, names, mapping at boot, and the guide's commands.

use anyhow::Result;
use nacre_client::Cluster as Client;
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, alone, fails, says, send_signal, wait_for};
use nacre_tests::mounts::Mount;
use nacre_tests::nbd::NbdClient;
use nacre_tests::node::{NodeDaemon, Process, is_root};
use nacre_tests::sample::noise;
use nacre_tests::tool::run;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with these images of 32 MiB, and the manual's credential in `node.nacre`.
fn cluster_with(images: &[&str]) -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd"];
    cluster.nacre(&[&["auth", "get", "client.node", "-o", "node.nacre"][..], &caps].concat())?;
    for image in images {
        cluster.nacre(&["image", "create", image, "--size", "32M"])?;
    }
    Ok(cluster)
}

fn node(cluster: &Cluster, name: &str, options: &[&str]) -> Result<NodeDaemon> {
    NodeDaemon::start(&cluster.path(name), &cluster.path("node.nacre"), options)
}

fn write_block(device: &Path) -> Command {
    let mut dd = Command::new("dd");
    dd.args(["if=/dev/urandom", "bs=64k", "count=1", "oflag=direct", "conv=nocreat"]);
    dd.arg(format!("of={}", device.display()));
    dd
}

/// Starts a write and returns when the kernel has sent it to the device.
fn stuck_write(device: &Path, log: &Path) -> Result<Process> {
    let writer = Process::start(&mut write_block(device), log)?;
    let inflight = Path::new("/sys/block").join(device.strip_prefix("/dev")?).join("inflight");
    wait_for("the write to reach the device", TIMEOUT, || {
        Ok(fs::read_to_string(&inflight)?.split_whitespace().nth(1) != Some("0"))
    })?;
    Ok(writer)
}

fn assert_fails_with_eio(mut writer: Process, log: &Path) -> Result<()> {
    wait_for("the writer to end", TIMEOUT, || Ok(writer.0.try_wait()?.is_some()))?;
    assert!(!writer.0.wait()?.success());
    says(&fs::read_to_string(log)?, &["Input/output error"])
}

#[test]
fn devices_can_be_unmapped_without_a_cluster() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let images = ["rbd/idle", "rbd/busy", "rbd/idle-later", "rbd/busy-later"];
    let mut cluster = cluster_with(&images)?;
    let mut node = node(&cluster, "host", &[])?;
    let mut devices = Vec::new();
    for image in images {
        devices.push(node.map(image)?);
        run(&mut write_block(&node.link(image)))?;
    }
    let before = cluster.path("before");
    cluster.nacre(&["image", "export", "rbd/idle", before.to_str().unwrap()])?;
    cluster.kill_everything()?;

    let logs = [cluster.path("busy.log"), cluster.path("busy-later.log")];
    let writer = stuck_write(&devices[1], &logs[0])?;
    let later_writer = stuck_write(&devices[3], &logs[1])?;
    node.unmap("rbd/idle")?;
    says(&fails(&mut node.command(&["image", "unmap", "rbd/busy"]))?, &["dd (pid", "--force"])?;
    run(&mut node.command(&["image", "unmap", "rbd/busy", "--force"]))?;
    assert_fails_with_eio(writer, &logs[0])?;

    // The next daemon cannot open the remaining images, so nothing serves their devices.
    node.restart()?;
    assert!(node.mapped()?.iter().all(|device| device["condition"]["Waiting"].is_object()));
    node.unmap("rbd/idle-later")?;
    run(&mut node.command(&["image", "unmap", "rbd/busy-later", "--force"]))?;
    assert_fails_with_eio(later_writer, &logs[1])?;
    assert!(node.mapped()?.is_empty());
    assert!(images.iter().all(|image| !node.link(image).is_symlink()));
    assert_eq!(fs::read_dir(node.dir().join("devices"))?.count(), 0);

    cluster.dev_up(&[])?;
    assert!(fs::read(node.map("rbd/idle")?)? == fs::read(before)?);
    run(&mut write_block(&node.map("rbd/busy")?)).map(drop)
}

#[test]
fn a_forced_unmap_cuts_a_mounted_file_system_off_its_image() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster_with(&["rbd/db"])?;
    let node = node(&cluster, "host", &[])?;
    let device = node.map("rbd/db")?;
    run(Command::new("mkfs.ext4").arg("-q").arg(&device))?;
    let write_synced = |path: &Path| {
        fs::write(path, "synced")?;
        fs::File::open(path)?.sync_all()
    };
    let old = Mount::new(&device, &cluster.path("old"))?;
    write_synced(&cluster.path("old/kept"))?;
    run(&mut node.command(&["image", "unmap", "rbd/db", "--force"]))?;

    // The lease is free at once, and the old mount cannot reach the image any more.
    let again = node.map("rbd/db")?;
    assert_ne!(again, device);
    let new = Mount::new(&again, &cluster.path("new"))?;
    assert!(write_synced(&cluster.path("old/late")).is_err());
    old.unmount()?;
    assert_eq!(fs::read_to_string(cluster.path("new/kept"))?, "synced");
    assert!(!cluster.path("new/late").exists());
    new.unmount()?;
    run(Command::new("e2fsck").arg("-fn").arg(&again))?;
    node.unmap("rbd/db")
}

/// Renames without looking for users, as the library and older commands do.
fn rename_unchecked(cluster: &Cluster, from: &str, to: &str) -> Result<()> {
    let credentials = Credentials::load(&cluster.path("node.nacre"))?;
    block_on(async {
        let connection = connect(credentials, TIMEOUT).await?;
        let client: Client = connection.cluster();
        client.image_pool("rbd").await?.rename_image(from, to).await?;
        connection.shutdown().await;
        Ok(())
    })?
}

#[test]
fn rollback_and_shrink_are_refused_under_a_read_only_device_but_not_under_a_snapshots() -> Result<()>
{
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster_with(&["rbd/a"])?;
    let node = node(&cluster, "host", &[])?;
    cluster.nacre(&["image", "snap", "create", "rbd/a@old"])?;
    node.map("rbd/a@old")?;
    nacre_tests::tool::run(&mut node.command(&["image", "map", "--read-only", "rbd/a"]))?;
    let rollback = ["image", "snap", "rollback", "rbd/a@old"];
    cluster.fails_saying(&rollback, &["in use by", "node serve", "unmap"])?;
    let shrink = ["image", "resize", "rbd/a", "--size", "1M", "--allow-shrink"];
    cluster.fails_saying(&shrink, &["in use by", "node serve", "unmap"])?;
    node.unmap("rbd/a")?;
    cluster.nacre(&shrink)?;
    cluster.nacre(&rollback)?;
    node.unmap("rbd/a@old").map(drop)
}

#[test]
fn a_name_never_leads_to_another_images_device() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster_with(&["rbd/a"])?;
    let mut node = node(&cluster, "host", &[])?;
    let old = node.map("rbd/a")?;
    cluster.fails_saying(&["image", "rename", "rbd/a", "rbd/b"], &["is open", "node serve"])?;
    cluster.fails_saying(&["image", "trash", "mv", "rbd/a"], &["node serve"])?;

    rename_unchecked(&cluster, "a", "b")?;
    cluster.nacre(&["image", "create", "rbd/a", "--size", "16M"])?;
    let new = node.map("rbd/a")?;
    let named_a: Vec<_> = node.mapped()?.into_iter().filter(|one| one["name"] == "rbd/a").collect();
    assert_eq!(named_a.len(), 1);
    assert_eq!(named_a[0]["path"], new.to_str().unwrap());

    node.restart()?;
    wait_for("the new name", TIMEOUT, || Ok(fs::read_link(node.link("rbd/b"))? == old))?;
    assert_eq!(fs::read_link(node.link("rbd/a"))?, new);
    node.unmap("rbd/a")?;
    assert_eq!(node.mapped()?[0]["path"], old.to_str().unwrap());
    node.unmap("rbd/b")?;
    cluster.nacre(&["image", "rename", "rbd/b", "rbd/c"]).map(drop)
}

#[test]
fn rbd_renames_an_image_under_the_device_that_owns_it() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let mut cluster = cluster_with(&["rbd/a"])?;
    let (socket, node) = (cluster.serve_nbd()?, node(&cluster, "host", &[])?);
    let device = node.map("rbd/a")?;
    run(cluster.command(&["rename", "rbd/a", "rbd/b"]).arg0("rbd"))?;
    run(&mut write_block(&device))?;
    let written = fs::read(&device)?;
    node.unmap("rbd/a")?;
    let mut export = NbdClient::connect(&socket, "rbd/b", TIMEOUT)?;
    assert!(export.read(0, 4096)? == written[..4096]);
    says(&fails(cluster.command(&["rename", "rbd/b", "rbd/c"]).arg0("rbd"))?, &["nbd serve"])
}

#[test]
fn a_mapped_snapshot_is_not_replaced_by_a_later_one_of_its_name() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster_with(&["rbd/a"])?;
    let mut node = node(&cluster, "host", &[])?;
    cluster.nacre(&["image", "snap", "create", "rbd/a@nightly"])?;
    let device = node.map("rbd/a@nightly")?;
    cluster.nacre(&["image", "snap", "rm", "rbd/a@nightly"])?;
    cluster.nacre(&["image", "snap", "create", "rbd/a@nightly"])?;
    for _ in 0..2 {
        wait_for("the device to be lost", TIMEOUT, || {
            Ok(node.mapped()?[0]["condition"]["Lost"].is_object())
        })?;
        assert!(fs::read(&device).is_err());
        node.restart()?;
    }
    node.unmap("rbd/a@nightly")?;
    assert_eq!(fs::read(node.map("rbd/a@nightly")?)?.len(), 32 << 20);
    Ok(())
}

#[test]
fn an_nbd_export_name_never_leads_to_another_image() -> Result<()> {
    let _alone = alone();
    let mut cluster = cluster_with(&["rbd/a"])?;
    let socket = cluster.serve_nbd()?;
    let _old = NbdClient::connect(&socket, "rbd/a", TIMEOUT)?;
    cluster.fails_saying(&["image", "rename", "rbd/a", "rbd/b"], &["is open", "nbd serve"])?;
    rename_unchecked(&cluster, "a", "b")?;
    cluster.nacre(&["image", "create", "rbd/a", "--size", "16M"])?;
    assert_eq!(NbdClient::connect(&socket, "rbd/a", TIMEOUT)?.size(), 16 << 20);
    Ok(())
}

/// How many bytes each reactor besides the main thread has passed to `write` and `writev`.
fn bytes_written_by_reactors(pid: u32) -> Result<Vec<u64>> {
    let written = |thread: fs::DirEntry| {
        let file = |name| fs::read_to_string(thread.path().join(name)).ok();
        file("comm")?.strip_prefix("reactor-")?;
        file("io")?.lines().find_map(|line| line.strip_prefix("wchar: ")?.parse().ok())
    };
    Ok(fs::read_dir(format!("/proc/{pid}/task"))?.flatten().filter_map(written).collect())
}

#[test]
fn an_nbd_server_spreads_images_over_reactors() -> Result<()> {
    let _alone = alone();
    let cluster = cluster_with(&[])?;
    for number in 0..3 {
        cluster.line(&format!("image create rbd/v{number} --size {}M", 16 + number))?;
    }
    let (socket, log) = (cluster.path("nbd.sock"), cluster.path("nbd.log"));
    let mut serve = cluster.command(&["nbd", "serve", "--default=rbd/v2", "--listen=127.0.0.1:0"]);
    serve.arg("--unix").arg(&socket);
    says(&fails(serve.env("NACRE_REACTORS", "0"))?, &["NACRE_REACTORS '0'", "from 1 to 64"])?;
    let mut server = Process::start(serve.env("NACRE_REACTORS", "3"), &log)?;
    let port = || {
        let text = fs::read_to_string(&log).ok()?;
        Some(text.split_once("serving on 127.0.0.1:")?.1.split_once('\n')?.0.to_owned())
    };
    wait_for("the server", TIMEOUT, || Ok(port().is_some()))?;
    let images = ["rbd/v0", "rbd/v1", "rbd/v2"];
    let connect = |image| NbdClient::connect(&socket, image, TIMEOUT);
    let _open: Vec<NbdClient> = images.into_iter().map(connect).collect::<Result<_>>()?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/block/nbd_reactors.py");
    run(Command::new("/usr/bin/python3").arg(script).arg(&socket).args(port()))?;
    let written = bytes_written_by_reactors(server.0.id())?;
    assert_eq!(written.iter().filter(|&&bytes| bytes >= 1 << 20).count(), 2, "{written:?}");

    // Every reactor releases its images before the server exits.
    send_signal(server.0.id() as i32, libc::SIGTERM)?;
    assert!(server.0.wait()?.success());
    images.iter().try_for_each(|image| cluster.nacre(&["image", "rm", image, "--yes"]).map(drop))
}

#[test]
fn devices_on_several_reactors_keep_their_writes_through_restarts() -> Result<()> {
    const BYTES: usize = 64 << 10;
    const BLOCKS: u64 = 256;
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let images = ["rbd/a", "rbd/b", "rbd/c"];
    let cluster = cluster_with(&images)?;
    let mut node = node(&cluster, "host", &[])?;
    let devices: Vec<_> = images.iter().map(|image| node.map(image)).collect::<Result<_>>()?;
    let (is_over, counts) = (Arc::new(AtomicBool::new(false)), Arc::<[AtomicU64; 3]>::default());
    let mut writers = Vec::new();
    for (number, device) in devices.iter().enumerate() {
        let device = fs::File::options().write(true).open(device)?;
        let (is_over, counts) = (is_over.clone(), counts.clone());
        writers.push(std::thread::spawn(move || {
            let mut expected = vec![vec![0; BYTES]; BLOCKS as usize];
            while !is_over.load(SeqCst) {
                let count = counts[number].fetch_add(1, SeqCst);
                let block = &mut expected[(count % BLOCKS) as usize];
                *block = noise(1 + 3 * count + number as u64, BYTES);
                device.write_all_at(block, count % BLOCKS * BYTES as u64)?;
                device.sync_data()?;
            }
            anyhow::Ok(expected.concat())
        }));
    }
    let progress = |count: &AtomicU64| {
        let goal = count.load(SeqCst) + 3;
        wait_for("more writes", TIMEOUT, || Ok(count.load(SeqCst) >= goal))
    };
    for is_planned in [false, true, false] {
        if is_planned {
            node.stop()?;
        }
        node.restart()?;
        counts.iter().try_for_each(progress)?;
    }
    is_over.store(true, SeqCst);
    for ((image, device), writer) in images.into_iter().zip(devices).zip(writers) {
        let expected = writer.join().unwrap()?;
        assert_eq!(node.map(image)?, device);
        node.unmap(image)?;
        assert!(fs::read(node.map(image)?)?.starts_with(&expected), "{image} has lost a write");
    }
    Ok(())
}

#[test]
fn the_daemon_and_its_keeper_raise_their_descriptor_limit() -> Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster_with(&[])?;
    let own = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(512), ..own })?;
    let node = node(&cluster, "host", &[]);
    setrlimit(Resource::Nofile, own)?;
    let node = node?;
    assert_eq!(node.pids().len(), 2);
    for pid in node.pids() {
        let limits = fs::read_to_string(format!("/proc/{pid}/limits"))?;
        let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
        assert_eq!(line.split_whitespace().nth(3), line.split_whitespace().nth(4), "{line}");
    }
    Ok(())
}

#[test]
fn listed_images_are_mapped_again_after_a_power_cut() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster_with(&["rbd/held", "rbd/db", "rbd/golden"])?;
    let (list, fstab, mnt) =
        (cluster.path("images"), cluster.path("fstab"), cluster.path("host/db"));
    fs::write(&list, "# at boot\nrbd/held\nrbd/db  # data\n\nrbd/golden read-only\n")?;
    let mut host = node(&cluster, "host", &["--driver", "loop"])?;
    let all = |host: &NodeDaemon, verb: &str| {
        host.command(&["image", verb, "--file", list.to_str().unwrap()])
    };
    let entry = format!("{} {} ext4 _netdev 0 0\n", host.link("rbd/db").display(), mnt.display());
    fs::write(&fstab, entry)?;
    fs::create_dir(&mnt)?;
    let mount = || run(Command::new("mount").arg("--all").arg("--fstab").arg(&fstab));
    let umount = || run(Command::new("umount").arg(&mnt));
    run(&mut all(&host, "map-all"))?;
    run(Command::new("mkfs.ext4").arg("-q").arg(host.link("rbd/db")))?;
    mount()?;
    fs::write(mnt.join("file"), "kept")?;
    umount()?;
    host.power_off()?;

    // The first image of the list is not available yet. That holds up neither the others nor it.
    let other = node(&cluster, "other", &[])?;
    other.map("rbd/held")?;
    host.restart()?;
    assert!(host.mapped()?.is_empty());
    let log = cluster.path("map-all.log");
    let mut mapping = Process::start(&mut all(&host, "map-all"), &log)?;
    wait_for("the other images", TIMEOUT, || Ok(host.mapped()?.len() == 2))?;
    other.unmap("rbd/held")?;
    assert!(mapping.0.wait()?.success(), "{}", fs::read_to_string(&log)?);
    let read_only: Vec<bool> = host.mapped()?.iter().map(|one| one["read_only"] == true).collect();
    assert_eq!(read_only, [false, true, false]);
    mount()?;
    assert_eq!(fs::read_to_string(mnt.join("file"))?, "kept");
    says(&fails(&mut all(&host, "unmap-all"))?, &["rbd/db", "in use"])?;
    umount()?;
    run(&mut all(&host, "map-all"))?;
    // Like a slow probe by udev, this outlasts the wait of a single unmap.
    let probe = fs::File::open(host.link("rbd/held"))?;
    let mut unmapping = Process::start(&mut all(&host, "unmap-all"), &log)?;
    wait_for("the other images", TIMEOUT, || Ok(host.mapped()?.len() == 1))?;
    drop(probe);
    assert!(unmapping.0.wait()?.success(), "{}", fs::read_to_string(&log)?);
    assert!(host.mapped()?.is_empty());

    fs::write(&list, "rbd/absent\nrbd/golden readonly\nrbd/db\n")?;
    says(&fails(&mut all(&host, "map-all"))?, &["rbd/absent", "line 2", "'readonly'"])?;
    assert_eq!(host.mapped()?.len(), 1);
    Ok(())
}

#[test]
fn every_line_of_the_guide_works() -> Result<()> {
    if !is_root() || !nacre_tests::tool::installed("nbdinfo") {
        return Ok(());
    }
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    // The guide's commands use the default directory: give them a daemon of this test instead.
    let node = NodeDaemon::start(&cluster.path(""), &cluster.dir().join("admin.nacre"), &[])?;
    let wrapper = format!(
        "```\nnacre() {{ case \"$1 $2\" in 'image '*map*) command nacre \"$@\" --dir {} ;; \
         'nbd serve') exec nacre \"$@\" ;; *) command nacre \"$@\" ;; esac; }}\n```\n",
        node.dir().display()
    );
    let page = include_str!("../../docs/guide/block.md");
    let page = wrapper + &page.replace("/dev/nacre/", node.link("").to_str().unwrap());
    let printed = nacre_tests::page::type_page(&cluster, &page)?;
    says(&printed, &["hello from monday", "rbd/disk", "536870912", "rbd/copy is back"])?;
    assert!(node.mapped()?.is_empty());
    Ok(())
}

#[test]
fn a_mapping_needs_a_credential_of_the_daemons_cluster_that_allows_it() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let (cluster, other) = (cluster_with(&["rbd/a"])?, cluster_with(&["rbd/a"])?);
    cluster.nacre(&["image", "namespace", "create", "rbd/web"])?;
    cluster.nacre(&["image", "create", "rbd/web/db", "--size", "32M"])?;
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd namespace=web"];
    cluster.nacre(&[&["auth", "get", "client.web", "-o", "web"][..], &caps].concat())?;
    let mut node = node(&cluster, "host", &[])?;
    let dir = node.dir();
    let map = |credential: &Path, image: &str| {
        let mut command = cluster.command(&["image", "map", image, "--dir"]);
        command.arg(&dir).env("NACRE_CLUSTER", credential);
        command
    };
    let web = cluster.path("web");
    says(&fails(&mut map(&other.path("node.nacre"), "rbd/a"))?, &["serves cluster", "--dir"])?;
    says(&fails(&mut map(&cluster.path("missing"), "rbd/a"))?, &["missing"])?;
    says(&fails(&mut map(&web, "rbd/a"))?, &["client.web may not map rbd/a"])?;
    assert!(node.mapped()?.is_empty());

    let note = String::from_utf8(map(&web, "rbd/web/db").output()?.stderr)?;
    says(&note, &["node daemon's credential, client.node"])?;
    run(&mut write_block(&node.link("rbd/web/db")))?;
    node.unmap("rbd/web/db")?;
    says(&cluster.nacre(&["image", "du", "rbd"])?, &["namespace web is not counted"])?;
    assert_eq!(
        cluster.json(&["--cluster", "web", "image", "du", "rbd/web"])?["total_bytes"],
        65536
    );

    cluster.nacre(&["auth", "rm", "client.web"])?;
    says(&fails(&mut map(&web, "rbd/web/db"))?, &["cannot check the caps of client.web"])?;
    run(&mut map(&cluster.dir().join("admin.nacre"), "rbd/a"))?;

    // The other cluster's credential harms nothing of this one.
    let mut unmap = other.command(&["image", "unmap", "--force", "rbd/a", "--dir"]);
    says(&fails(unmap.arg(&dir))?, &["serves cluster", "device's path"])?;
    let mut eject = other.command(&["device", "eject", "osd.0", "--dir"]);
    says(&fails(eject.arg(cluster.dir()))?, &["serves cluster"])?;
    node.stop()?;
    says(&fails(&mut map(&other.path("node.nacre"), "rbd/a"))?, &["serves cluster"])?;
    node.restart()?;
    run(&mut write_block(&node.link("rbd/a")))?;
    node.unmap("rbd/a")
}
