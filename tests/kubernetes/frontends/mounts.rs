//! Real file systems on real devices. Root only.

use crate::frontends::backend::{Backend, TIMEOUT};
use nacre_node::mounts::{FileSystem, Stage, Table};
use nacre_node::{
    Attach, Call, Condition, Content, Device, Devices, Kind, Mounts, NewVolume, Source, Volume,
};
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const MB: u64 = 1 << 20;
/// mkfs.xfs makes nothing smaller.
const BYTES: u64 = 320 * MB;

/// Volumes, and a directory to mount them in.
struct Machine {
    mounts: Mounts,
    backend: Backend,
}

impl Machine {
    /// `None` where nobody may mount anything.
    fn new() -> Option<Machine> {
        if !rustix::process::geteuid().is_root() {
            eprintln!("skipped: only root can mount");
            return None;
        }
        let backend = Backend::start();
        Some(Machine { mounts: backend.mounts(), backend })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.backend.path(name)
    }

    async fn volume(&self, name: &str, source: Option<Source>) -> Volume {
        let bytes_min = if source.is_some() { 2 * BYTES } else { BYTES };
        let wanted = NewVolume { name: name.into(), bytes_min, source, ..NewVolume::default() };
        self.volumes().create(wanted).await.unwrap()
    }

    fn shows(&self, target: &Path) -> Vec<String> {
        let table = Table::read().unwrap();
        table.layers(target).map(|mount| mount.file_system.clone()).collect()
    }
}

impl Deref for Machine {
    type Target = Mounts;

    fn deref(&self) -> &Mounts {
        &self.mounts
    }
}

fn run(program: &str, arguments: &[&str]) {
    assert!(Command::new(program).args(arguments).status().unwrap().success(), "{program}");
}

/// ext4 grows while it is mounted only for those who may exceed limits.
fn can_grow(kind: FileSystem) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let rights = status.lines().find_map(|line| line.strip_prefix("CapEff:")).unwrap();
    kind != FileSystem::Ext4 || u64::from_str_radix(rights.trim(), 16).unwrap() & (1 << 24) != 0
}

fn of(kind: FileSystem) -> Stage {
    Stage { file_system: Some(kind), ..Stage::default() }
}

#[tokio::test]
async fn each_kind_is_made_once_and_grows_with_its_volume() {
    let Some(machine) = Machine::new() else { return };
    for kind in FileSystem::ALL {
        let volume = machine.volume(kind.name(), None).await;
        let (id, target) = (&volume.id, machine.path(kind.name()));
        machine.stage(id, &target, of(kind)).await.unwrap();
        assert_eq!(machine.shows(&target), [kind.name()]);
        assert_eq!(fs::read_dir(&target).unwrap().count(), 0, "a new {kind} is not empty");
        fs::write(target.join("file"), "kept").unwrap();
        machine.stage(id, &target, of(kind)).await.unwrap();
        assert_eq!(machine.shows(&target).len(), 1, "a second call mounts nothing");
        machine.unstage(id, &target).await.unwrap();
        machine.unstage(id, &target).await.unwrap();
        assert_eq!(machine.devices().list().await.unwrap(), []);

        machine.stage(id, &target, Stage::default()).await.unwrap();
        assert_eq!(fs::read(target.join("file")).unwrap(), b"kept");
        let before = machine.statistics(&target).await.unwrap();
        machine.volumes().grow(id, 2 * BYTES).await.unwrap();
        if !can_grow(kind) {
            let refusal = machine.grow(id, Some(&target)).await.unwrap_err();
            assert_eq!(refusal.kind, Kind::InUse, "{refusal}");
            machine.unstage(id, &target).await.unwrap();
            machine.stage(id, &target, Stage::default()).await.unwrap();
        }
        let device = machine.grow(id, Some(&target)).await.unwrap();
        assert_eq!(device.bytes, 2 * BYTES);
        let after = machine.statistics(&target).await.unwrap();
        assert!(after.bytes_total > before.bytes_total + BYTES / 2, "{kind}: {after:?}");
        assert_eq!(fs::read(target.join("file")).unwrap(), b"kept");
        assert!(!target.join("lost+found").exists(), "{kind}");
        machine.unstage(id, &target).await.unwrap();
    }
}

#[tokio::test]
async fn btrfs_is_made_beside_a_mount_whose_device_cannot_be_examined() {
    let Some(machine) = Machine::new() else { return };
    let (other, target) = (machine.path("other"), machine.path("btrfs"));
    fs::create_dir(&other).unwrap();
    run("mount", &["-t", "tmpfs", "/dev/null/unreachable", other.to_str().unwrap()]);
    let volume = machine.volume("btrfs", None).await;
    machine.stage(&volume.id, &target, of(FileSystem::Btrfs)).await.unwrap();
    assert_eq!(machine.shows(&target), ["btrfs"]);
}

#[tokio::test]
async fn a_clone_is_mounted_beside_its_source_and_fills_its_larger_volume() {
    let Some(machine) = Machine::new() else { return };
    for kind in [FileSystem::Ext4, FileSystem::Xfs] {
        let source = machine.volume(&format!("{kind}-source"), None).await;
        let (there, here) = (machine.path("there"), machine.path("here"));
        machine.stage(&source.id, &there, of(kind)).await.unwrap();
        fs::write(there.join("file"), "kept").unwrap();
        run("sync", &["-f", there.to_str().unwrap()]);
        let clone = Some(Source::Volume(source.id.clone()));
        let clone = machine.volume(&format!("{kind}-clone"), clone).await;
        machine.stage(&clone.id, &here, Stage::default()).await.unwrap();
        assert_eq!(fs::read(here.join("file")).unwrap(), b"kept");
        let bytes = machine.statistics(&here).await.unwrap().bytes_total;
        assert!(bytes > BYTES * 3 / 2, "{kind}: {bytes}");
        machine.unstage(&source.id, &there).await.unwrap();
        machine.unstage(&clone.id, &here).await.unwrap();
    }
}

#[tokio::test]
async fn a_read_only_mount_leaves_growth_to_the_next_writable_one() {
    let Some(machine) = Machine::new() else { return };
    let (id, target) = (&machine.volume("db", None).await.id, machine.path("db"));
    machine.stage(id, &target, of(FileSystem::Xfs)).await.unwrap();
    machine.unstage(id, &target).await.unwrap();
    machine.volumes().grow(id, 2 * BYTES).await.unwrap();
    for read_only in [true, false] {
        let attach = Attach { read_only, ..Attach::default() };
        machine.stage(id, &target, Stage { attach, ..Stage::default() }).await.unwrap();
        assert_eq!(machine.grow(id, Some(&target)).await.unwrap().bytes, 2 * BYTES);
        assert_eq!(machine.statistics(&target).await.unwrap().bytes_total < BYTES, read_only);
        machine.unstage(id, &target).await.unwrap();
    }
}

#[tokio::test]
async fn a_clone_that_cannot_fill_its_volume_is_refused() {
    if can_grow(FileSystem::Ext4) {
        return eprintln!("skipped: with CAP_SYS_RESOURCE, ext4 grows to any size");
    }
    let Some(machine) = Machine::new() else { return };
    let (id, target) = (&machine.volume("source", None).await.id, machine.path("db"));
    machine.stage(id, &target, of(FileSystem::Ext4)).await.unwrap();
    machine.unstage(id, &target).await.unwrap();
    let clone = machine.volume("clone", Some(Source::Volume(id.clone()))).await;
    machine.volumes().grow(&clone.id, 2000 * BYTES).await.unwrap();
    let refusal = machine.stage(&clone.id, &target, Stage::default()).await.unwrap_err();
    assert!(refusal.message.contains("cannot safely grow"), "{refusal}");
}

#[tokio::test]
async fn a_file_system_whose_making_was_cut_short_is_made_again() {
    let Some(machine) = Machine::new() else { return };
    let volume = machine.volume("db", None).await;
    let device = machine.devices().attach(&volume.id, Attach::default()).await.unwrap();
    machine.volumes().note_formatting(&volume.id, false).await.unwrap();
    // All but the superblock, which is written last.
    run("mkfs.ext4", &["-q", device.path.to_str().unwrap()]);
    run("wipefs", &["-qa", device.path.to_str().unwrap()]);
    let left = fs::File::open(&device.path).unwrap();
    let wanted = of(FileSystem::Xfs);
    let refusal = machine.stage(&volume.id, &machine.path("db"), wanted).await.unwrap_err();
    assert!(refusal.message.contains("has it open"), "{refusal}");
    drop(left);
    machine.stage(&volume.id, &machine.path("db"), of(FileSystem::Xfs)).await.unwrap();
    assert_eq!(machine.shows(&machine.path("db")), ["xfs"]);
    assert_eq!(machine.volumes().content(&volume.id).await, Ok(Content::Data));
}

#[tokio::test]
async fn a_copy_is_formatted_only_if_its_source_was_never_written() {
    let Some(machine) = Machine::new() else { return };
    let source = machine.volume("source", None).await.id;
    let copies = async |name: &str| {
        let snapshot = machine.volumes().create_snapshot(&source, name).await.unwrap();
        let clone = Some(Source::Volume(source.clone()));
        let restored = Some(Source::Snapshot(snapshot.id));
        [
            machine.volume(&format!("{name}-clone"), clone).await.id,
            machine.volume(&format!("{name}-restored"), restored).await.id,
        ]
    };
    let blank = copies("blank").await;
    let device = machine.devices().attach(&source, Attach::default()).await.unwrap();
    let file = fs::OpenOptions::new().write(true).open(&device.path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"data", BYTES - 4).unwrap();
    file.sync_all().unwrap();
    for id in copies("written").await {
        let refusal = machine.stage(&id, &machine.path("db"), Stage::default()).await.unwrap_err();
        assert!(refusal.message.contains("holds data"), "{refusal}");
    }
    for id in blank {
        machine.stage(&id, &machine.path("db"), Stage::default()).await.unwrap();
        machine.unstage(&id, &machine.path("db")).await.unwrap();
        assert_eq!(machine.volumes().content(&id).await, Ok(Content::Data));
    }
}

#[tokio::test]
async fn data_is_never_formatted_over() {
    let Some(machine) = Machine::new() else { return };
    let (raw, target) = (machine.volume("raw", None).await, machine.path("target"));
    let device = machine.devices().attach(&raw.id, Attach::default()).await.unwrap();
    fs::write(&device.path, "a database's own format").unwrap();
    let refusal = machine.stage(&raw.id, &target, Stage::default()).await.unwrap_err();
    assert!(refusal.message.contains("holds data"), "{refusal}");
    assert!(fs::read(&device.path).unwrap().starts_with(b"a database's own format"));
    assert_eq!(machine.devices().list().await.unwrap().len(), 1, "it was attached before");

    let xfs = machine.volume("xfs", None).await;
    machine.stage(&xfs.id, &target, of(FileSystem::Xfs)).await.unwrap();
    for mounted in [true, false] {
        let refusal = machine.stage(&xfs.id, &target, of(FileSystem::Ext4)).await.unwrap_err();
        assert_eq!(refusal.kind, Kind::Exists, "mounted: {mounted}");
        assert!(refusal.message.contains("holds xfs, not ext4"), "{refusal}");
        machine.unstage(&xfs.id, &target).await.unwrap();
    }
    let reader = Attach { read_only: true, ..Attach::default() };
    let reading = Stage { attach: reader, ..Stage::default() };
    machine.stage(&xfs.id, &target, reading.clone()).await.unwrap();
    assert!(machine.statistics(&target).await.unwrap().read_only);
    let blank = machine.volume("blank", None).await;
    let refusal = machine.stage(&blank.id, &machine.path("blank"), reading).await.unwrap_err();
    assert!(refusal.message.contains("no file system yet"), "{refusal}");
    let left = machine.devices().list().await.unwrap();
    assert!(left.iter().all(|device| device.volume != blank.id), "a failure keeps no device");
}

/// A process that is waited for when its test ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[tokio::test]
async fn whoever_keeps_a_volume_busy_is_named() {
    let Some(machine) = Machine::new() else { return };
    let (volume, target) = (machine.volume("db", None).await, machine.path("db"));
    machine.stage(&volume.id, &target, Stage::default()).await.unwrap();
    let process = Command::new("sleep").arg("1000").current_dir(&target).spawn().unwrap();
    let process = Running(process);
    let refusal = machine.unstage(&volume.id, &target).await.unwrap_err();
    assert_eq!(refusal.kind, Kind::InUse);
    let name = format!("(pid {})", process.0.id());
    assert!(refusal.message.contains(&name), "{refusal}");
    drop(process);

    let below = target.join("below");
    fs::create_dir(&below).unwrap();
    run("mount", &["-t", "tmpfs", "none", below.to_str().unwrap()]);
    let refusal = machine.unstage(&volume.id, &target).await.unwrap_err();
    assert!(refusal.message.contains(&format!("mounted on {}", below.display())), "{refusal}");
    run("umount", &[below.to_str().unwrap()]);
    machine.unstage(&volume.id, &target).await.unwrap();
}

#[tokio::test]
async fn what_else_lies_on_a_path_goes_first_every_layer_of_it() {
    let Some(machine) = Machine::new() else { return };
    let (old, new) = (machine.volume("old", None).await, machine.volume("new", None).await);
    let target = machine.path("odd name\\");
    machine.stage(&old.id, &target, Stage::default()).await.unwrap();
    let path = target.to_str().unwrap();
    run("mount", &["-t", "tmpfs", "none", path]);
    machine.stage(&new.id, &target, of(FileSystem::Btrfs)).await.unwrap();
    assert_eq!(machine.shows(&target), ["btrfs"]);
    run("mount", &["-t", "tmpfs", "none", path]);
    run("mount", &["-t", "tmpfs", "none", path]);
    machine.unstage(&new.id, &target).await.unwrap();
    assert_eq!(machine.shows(&target), [""; 0]);
    machine.unstage(&old.id, &target).await.unwrap();
    assert_eq!(machine.devices().list().await.unwrap(), []);
}

#[tokio::test]
async fn volumes_are_shown_at_further_paths() {
    let Some(machine) = Machine::new() else { return };
    let volume = machine.volume("db", None).await;
    let (id, staged, target) = (&volume.id, machine.path("staged"), machine.path("target"));
    assert_eq!(machine.bind(id, &staged, &target, true).await.unwrap_err().kind, Kind::NotFound);
    let noexec = Stage { options: vec!["noexec".into()], ..Stage::default() };
    machine.stage(id, &staged, noexec).await.unwrap();
    fs::write(staged.join("file"), "kept").unwrap();
    for read_only in [true, false, false, true] {
        machine.bind(id, &staged, &target, read_only).await.unwrap();
        assert_eq!(machine.shows(&target).len(), 1);
        assert_eq!(fs::read(target.join("file")).unwrap(), b"kept");
        assert_eq!(fs::write(target.join("new"), "").is_err(), read_only);
        let options = Table::read().unwrap().top(&target).unwrap().options.clone();
        assert!(options.contains("noexec"), "{options}");
    }
    let refusal = machine.unstage(id, &staged).await.unwrap_err();
    assert!(refusal.message.contains(target.to_str().unwrap()), "{refusal}");
    machine.unbind(id, &target).await.unwrap();
    machine.unbind(id, &target).await.unwrap();
    assert!(!target.exists());

    for _ in 0..2 {
        machine.bind_device(id, &target).await.unwrap();
        assert_eq!(machine.shows(&target).len(), 1);
    }
    let open = fs::File::open(&target).unwrap();
    let refusal = machine.unbind(id, &target).await.unwrap_err();
    assert!(refusal.message.contains(&format!("(pid {})", std::process::id())), "{refusal}");
    drop(open);
    machine.unbind(id, &target).await.unwrap();
    assert!(!target.exists());
    machine.unstage(id, &staged).await.unwrap();
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_keeps_nobody_and_the_work_is_done_when_it_does() {
    let Some(mut machine) = Machine::new() else { return };
    machine.mounts = machine.backend.mounts().with_timeout(Duration::from_millis(50));
    let (volume, target) = (machine.volume("db", None).await, machine.path("db"));
    machine.backend.silence(true);
    let refusal = machine.stage(&volume.id, &target, Stage::default()).await.unwrap_err();
    assert_eq!(refusal.kind, Kind::Unavailable);
    machine.backend.silence(false);
    machine.mounts = machine.mounts.with_timeout(TIMEOUT);
    machine.stage(&volume.id, &target, Stage::default()).await.unwrap();
    assert_eq!(machine.shows(&target), ["ext4"]);
}

/// Devices of which each was taken over by another machine, until it is given back.
struct Fenced {
    inner: Arc<dyn Devices>,
    fenced: Mutex<Vec<String>>,
}

impl Devices for Fenced {
    fn attach(&self, volume: &str, options: Attach) -> Call<'_, Device> {
        Devices::attach(&*self.inner, volume, options)
    }

    fn detach(&self, volume: &str) -> Call<'_, ()> {
        self.fenced.lock().unwrap().retain(|fenced| fenced != volume);
        Devices::detach(&*self.inner, volume)
    }

    fn grow(&self, volume: &str) -> Call<'_, Device> {
        Devices::grow(&*self.inner, volume)
    }

    fn list(&self) -> Call<'_, Vec<Device>> {
        Box::pin(async {
            let mut devices = Devices::list(&*self.inner).await?;
            let fenced = self.fenced.lock().unwrap();
            for device in devices.iter_mut().filter(|device| fenced.contains(&device.volume)) {
                device.condition = Condition::Lost { reason: "taken over by h2".into() };
            }
            Ok(devices)
        })
    }
}

#[tokio::test]
async fn a_volume_that_another_machine_took_over_is_attached_anew() {
    let Some(machine) = Machine::new() else { return };
    let (volume, target) = (machine.volume("db", None).await, machine.path("db"));
    machine.stage(&volume.id, &target, Stage::default()).await.unwrap();
    let fenced = Mutex::new(vec![volume.id.clone()]);
    let devices = Arc::new(Fenced { inner: machine.devices().clone(), fenced });
    let mounts = Mounts::new(machine.volumes().clone(), devices.clone()).with_timeout(TIMEOUT);
    let open = fs::File::create(target.join("file")).unwrap();
    let refusal = mounts.stage(&volume.id, &target, Stage::default()).await.unwrap_err();
    assert_eq!(refusal.kind, Kind::InUse, "whoever still has the dead one has to go first");
    drop(open);
    mounts.stage(&volume.id, &target, Stage::default()).await.unwrap();
    assert_eq!(devices.list().await.unwrap()[0].condition, Condition::Good);
    assert_eq!(machine.shows(&target), ["ext4"]);
}

#[tokio::test]
async fn options_that_are_commands_are_refused() {
    let Some(machine) = Machine::new() else { return };
    for bad in ["remount", "noatime,bind", "", "a b", "loop=/dev/loop0"] {
        let wanted = Stage { options: vec![bad.into()], ..Stage::default() };
        let refusal = machine.stage("1", &machine.path("x"), wanted).await.unwrap_err();
        assert_eq!(refusal.kind, Kind::Invalid, "{bad}");
    }
    let relative = machine.stage("1", Path::new("x"), Stage::default()).await.unwrap_err();
    assert_eq!(relative.kind, Kind::Invalid);
}
