//! A block device of any driver: finding and growing it, taking it away.
//!
//! A device is found again by the path of its volume's file, which only loop devices read.

use super::{Driver, nbd, ublk};
use crate::aside;
use crate::mounts::{holders, listed};
use crate::program::run;
use crate::{Kind, Refusal};
use rustix::fs::{Mode, OFlags, open};
use rustix::io::Errno;
use rustix::mount::UnmountFlags;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long those are waited for who only look what a device is, as udev does.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a device that nobody had open may take to go.
const GONE_TIMEOUT: Duration = Duration::from_secs(10);
const LOOK_PERIOD: Duration = Duration::from_millis(10);

/// The kernel counts in these, whatever a device's own blocks are.
pub const SECTOR_BYTES: u64 = 512;

/// A block device that is in use.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BlockDevice {
    /// Such as `loop3`.
    name: String,
    /// Which use of that name it is: the kernel counts them (Linux 5.15; 0 before).
    use_number: u64,
}

impl BlockDevice {
    /// Makes a loop device of a file that this process may be serving: nothing here blocks its
    /// thread.
    pub async fn of_file(file: &Path, read_only: bool) -> Result<BlockDevice, Refusal> {
        // The kernel takes the size that it has cached, which is 0 until somebody asks.
        let path = file.to_owned();
        blocking("cannot read the volume's size", move || fs::metadata(path).map(drop)).await?;
        let mut arguments = vec!["--find", "--show", "--direct-io=on"];
        if read_only {
            arguments.push("--read-only");
        }
        let arguments = arguments.into_iter().map(AsRef::as_ref).chain([file.as_os_str()]);
        let said = run("losetup", arguments).await?.success()?.out;
        let name = said.trim().strip_prefix("/dev/").filter(|name| name.starts_with("loop"));
        let odd = || Refusal::internal("losetup answered", &said);
        Ok(BlockDevice::now(name.ok_or_else(odd)?))
    }

    pub(crate) fn now(name: &str) -> BlockDevice {
        BlockDevice { name: name.into(), use_number: use_number(name) }
    }

    /// Which driver made it, going by its name.
    pub fn driver(&self) -> Driver {
        match self.name.trim_end_matches(char::is_numeric) {
            "ublkb" => Driver::Ublk,
            "nbd" => Driver::Nbd,
            _ => Driver::Loop,
        }
    }

    /// The number in its name.
    pub fn index(&self) -> u32 {
        self.name.trim_start_matches(char::is_alphabetic).parse().unwrap_or(u32::MAX)
    }

    /// Whether it is in use still, and not again. Holds in every mount namespace, where the path of
    /// its file may read differently.
    pub fn is_there(&self) -> bool {
        let is_used = self.driver() == Driver::Ublk || self.file().is_some();
        is_used && use_number(&self.name) == self.use_number
    }

    /// The device of a file, if there is one.
    pub fn find(file: &Path) -> io::Result<Option<BlockDevice>> {
        for entry in fs::read_dir("/sys/block")? {
            let device = BlockDevice::now(&entry?.file_name().to_string_lossy());
            if device.file().as_deref() == Some(file) {
                return Ok(Some(device));
            }
        }
        let ublk = ublk::find(file)?.map(|index| BlockDevice::now(&format!("ublkb{index}")));
        Ok(ublk.filter(|device| device.number().is_ok()))
    }

    /// What lies behind it; `None` when it is free.
    fn file(&self) -> Option<PathBuf> {
        let note = if self.driver() == Driver::Nbd { "backend" } else { "loop/backing_file" };
        let text = fs::read_to_string(self.system(note)).ok()?;
        let text = text.strip_suffix('\n').unwrap_or(&text);
        Some(text.strip_suffix(" (deleted)").unwrap_or(text).into())
    }

    fn system(&self, what: &str) -> PathBuf {
        Path::new("/sys/block").join(&self.name).join(what)
    }

    /// Its node below `/dev`, such as `/dev/loop3`.
    pub fn path(&self) -> PathBuf {
        Path::new("/dev").join(&self.name)
    }

    /// Major and minor number.
    pub fn number(&self) -> io::Result<(u32, u32)> {
        let text = fs::read_to_string(self.system("dev"))?;
        let numbers = text.trim().split_once(':');
        let numbers = numbers.and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
        numbers.ok_or_else(|| io::Error::other(format!("'{text}' is not a device number")))
    }

    /// Its size; 0 if it is gone.
    pub fn bytes(&self) -> u64 {
        let text = fs::read_to_string(self.system("size")).unwrap_or_default();
        text.trim().parse().unwrap_or(0) * SECTOR_BYTES
    }

    /// Makes it as large as its volume is now.
    pub async fn grow(&self, file: PathBuf, bytes: u64) -> Result<(), Refusal> {
        let (driver, index) = (self.driver(), self.index());
        let tell = move || match driver {
            Driver::Ublk => ublk::resize(index, bytes),
            Driver::Nbd => nbd::resize(index, &file, bytes),
            // The kernel looks at a file's size when somebody asks for it.
            Driver::Loop => fs::metadata(file).map(drop),
        };
        blocking("cannot resize the device", tell).await?;
        if driver == Driver::Loop {
            run("losetup", ["--set-capacity".as_ref(), self.path().as_os_str()])
                .await?
                .success()?;
        }
        Ok(())
    }

    /// Ends it, whoever uses it. A loop device goes when they have closed it.
    pub async fn end(&self) -> Result<(), Refusal> {
        let index = self.index();
        match self.driver() {
            Driver::Ublk => blocking("cannot stop the device", move || ublk::stop(index)).await,
            Driver::Nbd => blocking("cannot stop the device", move || nbd::disconnect(index)).await,
            Driver::Loop => run("losetup", ["--detach".as_ref(), self.path().as_os_str()])
                .await?
                .success()
                .map(drop),
        }
    }

    /// `InUse` while it is mounted or open, with whoever has it.
    pub(crate) async fn check_unused(&self) -> Result<(), Refusal> {
        let number = self.number().map_err(|error| Refusal::internal("a block device", error))?;
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        loop {
            let holders = holders(number).await?;
            if holders.is_empty() && !self.is_claimed().await? {
                return Ok(());
            }
            if Instant::now() > deadline {
                let users = match holders.is_empty() {
                    true => "the kernel: a mount, a partition, LVM, dm-crypt, RAID or swap".into(),
                    false => listed(&holders),
                };
                let text = format!("{} is in use by {users}", self.path().display());
                return Err(Refusal::new(Kind::InUse, text));
            }
            tokio::time::sleep(LOOK_PERIOD).await;
        }
    }

    /// Takes it away. `InUse` while it is mounted or open, with whoever has it; the kernel would
    /// otherwise say that it is gone, and keep it.
    pub async fn detach(&self) -> Result<(), Refusal> {
        if !self.is_there() {
            return Ok(());
        }
        self.check_unused().await?;
        // A process that is closing the device, and writing its cache back, is no holder any more.
        let idle = async {
            while self.requests_in_flight() > 0 {
                tokio::time::sleep(LOOK_PERIOD).await;
            }
        };
        tokio::time::timeout(GONE_TIMEOUT, idle).await.map_err(|_| {
            let text = format!("{} has I/O that waits for the cluster", self.path().display());
            Refusal::new(Kind::InUse, text)
        })?;
        self.end().await?;
        let gone = async {
            // The kernel tells nobody when the last user of a device is gone.
            while self.is_there() {
                tokio::time::sleep(LOOK_PERIOD).await;
            }
        };
        tokio::time::timeout(GONE_TIMEOUT, gone).await.map_err(|_| {
            let path = self.path();
            let text =
                format!("{} is still open, and will be removed when it is closed", path.display());
            Refusal::new(Kind::InUse, text)
        })
    }

    /// Disconnects the device from its volume's `file`, also while it is in use. Requests that no
    /// daemon has received fail. The kernel frees the device when its last user closes it.
    pub async fn force_detach(&self, file: PathBuf) -> Result<(), Refusal> {
        if self.driver() == Driver::Loop {
            // `FORCE` aborts the FUSE connection, whichever process holds its descriptor.
            let flags = UnmountFlags::FORCE | UnmountFlags::DETACH | UnmountFlags::NOFOLLOW;
            let abort = move || match rustix::mount::unmount(&file, flags) {
                Err(Errno::INVAL | Errno::NOENT) => Ok(()),
                result => Ok(result?),
            };
            blocking("cannot unmount the volume's file", abort).await?;
        }
        if !self.is_there() {
            return Ok(());
        }
        // A concurrent detach may have been faster.
        self.end().await.or_else(|refusal| if self.is_there() { Err(refusal) } else { Ok(()) })
    }

    /// Whether the kernel itself uses the device, which no process table shows.
    pub(crate) async fn is_claimed(&self) -> Result<bool, Refusal> {
        let path = self.path();
        let claim = move || {
            let flags = OFlags::RDONLY | OFlags::EXCL | OFlags::CLOEXEC;
            Ok(matches!(open(&path, flags, Mode::empty()), Err(Errno::BUSY)))
        };
        blocking("cannot open the device", claim).await
    }

    fn requests_in_flight(&self) -> u64 {
        let text = fs::read_to_string(self.system("inflight")).unwrap_or_default();
        text.split_whitespace().filter_map(|count| count.parse::<u64>().ok()).sum()
    }
}

/// Calls the kernel on another thread: it may wait for requests that this one has to answer.
pub(super) async fn blocking<T: Send + 'static>(
    what: &'static str,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    aside(move || call().map_err(|error| Refusal::internal(what, error))).await
}

fn use_number(name: &str) -> u64 {
    let text = fs::read_to_string(Path::new("/sys/block").join(name).join("diskseq"));
    text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}
