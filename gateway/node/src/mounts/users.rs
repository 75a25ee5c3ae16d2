//! Who uses a device or its file system: the processes, and the mounts in every mount namespace.
//!
//! All of it is read from `/proc`, and no path of the file system itself is looked at: one that
//! does not answer keeps nobody here.

use super::table::{Mount, Table, ends_with};
use crate::aside::aside;
use crate::{Kind, Refusal};
use std::collections::HashMap;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use std::{fs, io};

/// Of a list of users, so many are named.
const NAMED_MAX: usize = 5;
/// `/proc` is memory, but a process that is stuck can make a reader of its maps wait.
const PATIENCE: Duration = Duration::from_secs(3);

/// Who sees the file systems of some devices anywhere but in their own places: of each mount
/// namespace the first process, with the device. A place also means the same one as containers see
/// it that have their host's files in a folder.
pub async fn mounted_elsewhere(
    devices: Vec<((u32, u32), PathBuf)>,
) -> Result<Vec<((u32, u32), String)>, Refusal> {
    patiently(move || {
        let processes = processes()?;
        let mut found = Vec::new();
        for process in first_of_each_namespace(&processes) {
            for (device, own) in &devices {
                let elsewhere =
                    |mount: &Mount| mount.shows(*device) && !ends_with(&mount.target, own);
                if process.mounts.mounts().iter().any(elsewhere) {
                    found.push((*device, process.name()));
                }
            }
        }
        Ok(found)
    })
    .await
}

/// A mount in any mount namespace.
pub(super) async fn find_mount(
    wanted: impl Fn(&Mount) -> bool + Send + 'static,
) -> Result<Option<Mount>, Refusal> {
    patiently(move || {
        let processes = processes()?;
        let mut mounts = processes.iter().flat_map(|process| process.mounts.mounts());
        Ok(mounts.find(|mount| wanted(mount)).cloned())
    })
    .await
}

/// A path, in any mount namespace, on which the node of one of these devices is bind-mounted.
pub(crate) async fn bound_node(devices: Vec<(u32, u32)>) -> Result<Option<PathBuf>, Refusal> {
    let is_node =
        move |mount: &Mount| mount.file_system == "devtmpfs" && devices.contains(&mount.device());
    Ok(find_mount(is_node).await?.map(|mount| mount.target))
}

/// The processes that have a device open, or files of its file system.
pub async fn users(device: (u32, u32)) -> Result<Vec<String>, Refusal> {
    patiently(move || Ok(named(&processes()?, device))).await
}

/// What keeps a device from going away: its users, or else the mounts of its file system.
pub async fn holders(device: (u32, u32)) -> Result<Vec<String>, Refusal> {
    patiently(move || {
        let processes = processes()?;
        let users = named(&processes, device);
        Ok(if users.is_empty() { places(&processes, device) } else { users })
    })
    .await
}

fn named(processes: &[Process], device: (u32, u32)) -> Vec<String> {
    let named = |uses: fn(&Process, (u32, u32)) -> bool| -> Vec<String> {
        processes.iter().filter(|process| uses(process, device)).map(Process::name).collect()
    };
    let users = named(Process::has_open);
    if users.is_empty() { named(Process::has_mapped) } else { users }
}

/// Users as part of a sentence.
pub fn listed(users: &[String]) -> String {
    let named = users[..users.len().min(NAMED_MAX)].join(", ");
    match users.len().saturating_sub(NAMED_MAX) {
        0 if users.is_empty() => "an unknown user, such as a swap file".to_owned(),
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Where a device is mounted, once for each mount namespace.
fn places(processes: &[Process], device: (u32, u32)) -> Vec<String> {
    let places = first_of_each_namespace(processes).filter_map(|process| {
        let mount = process.mounts.mounts().iter().find(|mount| mount.uses(device))?;
        Some(format!("the mount on {} that {} sees", mount.target.display(), process.name()))
    });
    places.collect()
}

fn first_of_each_namespace(processes: &[Process]) -> impl Iterator<Item = &Process> {
    let mut seen: Vec<&Rc<Table>> = Vec::new();
    processes.iter().filter(move |process| {
        let new = !seen.iter().any(|table| Rc::ptr_eq(table, &process.mounts));
        if new {
            seen.push(&process.mounts);
        }
        new
    })
}

async fn patiently<T: Send + 'static>(
    look: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    let look = aside(move || {
        look().map_err(|error| Refusal::internal("cannot see who uses a volume", error))
    });
    tokio::time::timeout(PATIENCE, look).await.unwrap_or_else(|_| {
        let message = "reading /proc timed out, so the volume's users are unknown";
        Err(Refusal::new(Kind::Unavailable, message))
    })
}

struct Process {
    id: u32,
    /// What it sees: shared by all processes with the same mount namespace and root.
    mounts: Rc<Table>,
}

/// All processes. Those that end meanwhile are left out.
fn processes() -> io::Result<Vec<Process>> {
    let mut tables: HashMap<(PathBuf, PathBuf), Rc<Table>> = HashMap::new();
    let mut processes = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let Some(id) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        let link = |name: &str| fs::read_link(format!("/proc/{id}/{name}"));
        let view = || {
            // A process may hide its namespace from root, but not its mounts.
            let key = match (link("ns/mnt"), link("root")) {
                (Ok(namespace), Ok(root)) => (namespace, root),
                _ => return Ok(Rc::new(Table::of_process(id)?)),
            };
            if let Some(table) = tables.get(&key) {
                return Ok(table.clone());
            }
            let table = Rc::new(Table::of_process(id)?);
            // Some kernels show none to their own threads, which are in everybody's namespace.
            if !table.mounts().is_empty() {
                tables.insert(key, table.clone());
            }
            Ok(table)
        };
        match { view }() {
            Ok(mounts) => processes.push(Process { id, mounts }),
            Err(error) if has_ended(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(processes)
}

/// Whether an error means that the process is gone, or a zombie.
fn has_ended(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let gone = [Errno::NOENT, Errno::SRCH, Errno::INVAL];
    gone.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

impl Process {
    fn name(&self) -> String {
        let name = fs::read_to_string(format!("/proc/{}/comm", self.id)).unwrap_or_default();
        format!("{} (pid {})", name.trim_end(), self.id)
    }

    /// Whether it has the device open, or a file or folder of its file system.
    fn has_open(&self, device: (u32, u32)) -> bool {
        let there = self.mounts.mounts().iter().any(|mount| mount.uses(device));
        let is_on = |path: &Path| {
            there && self.mounts.containing(path).is_some_and(|mount| mount.uses(device))
        };
        let link = |name: &str| fs::read_link(format!("/proc/{}/{name}", self.id));
        if ["cwd", "root", "exe"].iter().any(|name| link(name).is_ok_and(|path| is_on(&path))) {
            return true;
        }
        let files = fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        files.map(|file| file.path()).any(|file| {
            let Ok(path) = fs::read_link(&file) else { return false };
            // A container may have the device under another name. Files in `/dev` answer at once.
            let is_device = path.starts_with("/dev")
                && fs::metadata(&file).is_ok_and(|meta| {
                    meta.file_type().is_block_device()
                        && (rustix::fs::major(meta.rdev()), rustix::fs::minor(meta.rdev()))
                            == device
                });
            is_device || is_on(&path)
        })
    }

    /// Whether it has a file of the device's file system mapped: it may have closed it since.
    fn has_mapped(&self, device: (u32, u32)) -> bool {
        let shown = self.mounts.mounts().iter().find(|mount| mount.shows(device));
        let Some(number) = shown.map(|mount| mount.number) else { return false };
        let number = format!("{:02x}:{:02x}", number.0, number.1);
        let maps = fs::read_to_string(format!("/proc/{}/maps", self.id)).unwrap_or_default();
        maps.lines().any(|line| line.split_whitespace().nth(3) == Some(&number))
    }
}
