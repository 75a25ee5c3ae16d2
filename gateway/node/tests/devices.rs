//! Devices of the real kernel, whose daemon is killed while a file system on them is written to.
//!
//! Needs root, and FUSE and loop devices unless `$NACRE_DRIVER` names another driver.

use nacre_node::control::{Ask, ask};
use nacre_node::{Attach, Condition, Device, Kind, Refusal};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The daemon and its keeper, over files in a folder.
struct Machine {
    folder: tempfile::TempDir,
    keeper: Child,
    daemon: Child,
}

fn start(arguments: &[&str]) -> Child {
    let program = Path::new(env!("CARGO_BIN_EXE_files"));
    let mut child =
        Command::new(program).args(arguments).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "ready\n");
    child
}

impl Machine {
    fn start(volumes: &[(&str, u64)]) -> Machine {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("volumes")).unwrap();
        for (name, bytes) in volumes {
            File::create(folder.path().join("volumes").join(name))
                .unwrap()
                .set_len(*bytes)
                .unwrap();
        }
        let socket = folder.path().join("keep.sock");
        let keeper = start(&["keep", socket.to_str().unwrap()]);
        let daemon = Machine::daemon(folder.path());
        Machine { folder, keeper, daemon }
    }

    fn daemon(folder: &Path) -> Child {
        let socket = folder.join("keep.sock");
        start(&["serve", folder.to_str().unwrap(), socket.to_str().unwrap()])
    }

    fn ask(&self, question: Ask) -> Result<Vec<Device>, Refusal> {
        ask(&self.folder.path().join("node.sock"), &question).expect("the daemon answers")
    }

    fn attach(&self, volume: &str) -> Device {
        let ask = Ask::Attach { volume: volume.into(), options: Attach::default() };
        self.ask(ask).unwrap().remove(0)
    }

    fn detach(&self, volume: &str) -> Result<Vec<Device>, Refusal> {
        self.ask(Ask::Detach { volume: volume.into() })
    }

    /// Killed and started again, as a service manager would.
    fn replace_daemon(&mut self) {
        self.daemon.kill().unwrap();
        self.daemon.wait().unwrap();
        self.daemon = Machine::daemon(self.folder.path());
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for device in
            ask(&self.folder.path().join("node.sock"), &Ask::List).into_iter().flatten().flatten()
        {
            let _ = self.detach(&device.volume);
        }
        for child in [&mut self.daemon, &mut self.keeper] {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().expect(program);
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {said}");
    said.into_owned()
}

/// A mounted file system, for as long as the test works with it.
struct Mounted(PathBuf);

impl Mounted {
    fn ext4(device: &Device, at: &Path) -> Mounted {
        let path = device.path.to_str().unwrap();
        run("mkfs.ext4", &["-q", path]);
        fs::create_dir_all(at).unwrap();
        run("mount", &[path, at.to_str().unwrap()]);
        Mounted(at.into())
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        run("umount", &[self.0.to_str().unwrap()]);
    }
}

/// Waits until the kernel has counted some hundred more writes.
fn until_written(device: &Device) {
    let stat = format!("/sys/dev/block/{}:{}/stat", device.number.0, device.number.1);
    let count =
        || fs::read_to_string(&stat).unwrap().split_whitespace().nth(4)?.parse::<u64>().ok();
    let (before, begun) = (count().unwrap(), Instant::now());
    while count().unwrap() < before + 300 {
        assert!(begun.elapsed() < Duration::from_secs(60), "writes have stopped");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn is_root() -> bool {
    let root = rustix::process::geteuid().is_root();
    if !root {
        eprintln!("skipped: devices are made by root");
    }
    root
}

#[test]
fn a_device_survives_the_death_of_its_daemon() {
    if !is_root() {
        return;
    }
    let mut machine = Machine::start(&[("db", 256 << 20)]);
    let device = machine.attach("db");
    assert_eq!((device.bytes, &device.condition), (256 << 20, &Condition::Good));
    let link = machine.folder.path().join("names/files/db");
    assert_eq!(fs::read_link(&link).unwrap(), device.path);
    let mounted = Mounted::ext4(&device, &machine.folder.path().join("mnt"));
    let file = mounted.0.join("file");
    let fio = nacre_tests::fio::verifying()
        .args("--size=8M --ioengine=libaio --direct=1 --bs=32k --iodepth=8".split(' '))
        .arg(format!("--filename={}", file.display()))
        // It leaves a file of its own where it runs.
        .current_dir(machine.folder.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let kills = std::env::var("NACRE_KILLS").map_or(25, |count| count.parse().unwrap());
    let mut longest = Duration::ZERO;
    until_written(&device);
    for _ in 0..kills {
        let begun = Instant::now();
        machine.replace_daemon();
        until_written(&device);
        longest = longest.max(begun.elapsed());
    }
    println!("{}: {kills} kills, 300 more writes after at most {longest:?}", device.path.display());
    run("kill", &["-INT", &fio.id().to_string()]);
    let said = String::from_utf8(fio.wait_with_output().unwrap().stdout).unwrap();
    assert!(said.contains("err= 0") && said.contains("READ:"), "{said}");
    drop(mounted);
    run("e2fsck", &["-fn", device.path.to_str().unwrap()]);
    machine.detach("db").unwrap();
    assert!(!link.exists() && machine.ask(Ask::List).unwrap().is_empty());
}

#[test]
fn a_device_in_use_stays_and_names_its_users() {
    if !is_root() {
        return;
    }
    let machine = Machine::start(&[("db", 64 << 20)]);
    let device = machine.attach("db");
    assert_eq!(machine.attach("db"), device, "attached twice is attached once");
    let mounted = Mounted::ext4(&device, &machine.folder.path().join("mnt"));
    let refusal = machine.detach("db").unwrap_err();
    assert_eq!(refusal.kind, Kind::InUse);
    assert!(refusal.message.contains(mounted.0.to_str().unwrap()), "{refusal}");
    drop(mounted);
    let open = File::open(&device.path).unwrap();
    let refusal = machine.detach(device.path.to_str().unwrap()).unwrap_err();
    assert!(refusal.message.contains(&std::process::id().to_string()), "{refusal}");
    drop(open);
    machine.detach("files/db").unwrap();
    let refusal = machine.detach("db").unwrap_err();
    assert_eq!(refusal.kind, Kind::NotFound);
}

#[test]
fn a_device_grows_while_it_is_mounted_and_keeps_growing_after_a_restart() {
    if !is_root() {
        return;
    }
    let mut machine = Machine::start(&[("db", 64 << 20)]);
    let device = machine.attach("db");
    let _mounted = Mounted::ext4(&device, &machine.folder.path().join("mnt"));
    for bytes in [96_u64 << 20, 128 << 20] {
        let volume = File::options().write(true).open(machine.folder.path().join("volumes/db"));
        volume.unwrap().set_len(bytes).unwrap();
        let grown = machine.ask(Ask::Grow { volume: "db".into() }).unwrap().remove(0);
        assert_eq!((grown.bytes, &grown.path), (bytes, &device.path));
        machine.replace_daemon();
    }
}

#[test]
fn long_requests_discards_and_read_only_devices_do_what_they_say() {
    if !is_root() {
        return;
    }
    let machine = Machine::start(&[("db", 8 << 20)]);
    let device = machine.attach("db");
    let mut content: Vec<u8> = (0..8 << 20).map(|at| (at % 251) as u8).collect();
    fs::write(&device.path, &content).unwrap();
    run("blkdiscard", &["-o", "4096", "-l", "2M", device.path.to_str().unwrap()]);
    content[4096..4096 + (2 << 20)].fill(0);
    machine.detach("db").unwrap();
    assert!(fs::read(machine.folder.path().join("volumes/db")).unwrap() == content);
    let options = Attach { read_only: true, ..Attach::default() };
    let device = machine.ask(Ask::Attach { volume: "db".into(), options }).unwrap().remove(0);
    fs::write(&device.path, "no").unwrap_err();
    assert!(fs::read(&device.path).unwrap() == content);
}
