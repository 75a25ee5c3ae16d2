//! Shows on a whole disk that its OSD runs, and ends the process if another machine takes the disk.

use super::claim::{owner_id, write_claim};
use super::directory::{self, DirectoryError};
use super::osd_dir::{IDENTITY_FILE, OpenOsdError, osd_identity};
use super::volume::note_volume;
use super::whole_disk::failed;
use crate::disk::{FileDisk, HEARTBEAT_PERIOD, Heartbeat, Owner, Record as _, Region, is_conflict};
use nacre_store::{DiskError, DiskSync as _};
use std::fs::File;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;

/// The exit status of an OSD that a restart cannot help: `EX_CONFIG` of sysexits.h. The systemd unit
/// has it as `RestartPreventExitStatus`.
pub const REFUSED_STATUS: u8 = 78;

/// A thread that writes the heartbeat while this value exists.
pub struct DiskHeartbeat {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl DiskHeartbeat {
    /// Starts it for the whole disk that is mounted at `dir`, after recording `instances` durably.
    pub fn start(dir: &Path, instances: &[u64]) -> Result<DiskHeartbeat, OpenOsdError> {
        let mounted = Region::mounted_at(dir).and_then(|region| Some((region.disk()?, region)));
        let (device, region) =
            mounted.ok_or("it is not mounted").map_err(failed(dir, "cannot use the OSD's disk"))?;
        // A second daemon's heartbeat would stop the first. The directory's own lock comes later.
        let lock = File::open(dir.join(IDENTITY_FILE)).map_err(DirectoryError::io(dir))?;
        directory::lock(dir, &lock)?;
        note_volume(&osd_identity(dir)?.uuid, &device);
        let mut disk = FileDisk::share(&device.path())?;
        let mut beat = Heartbeat::try_read(&mut disk)?.unwrap_or_default();
        let (owner, attachment) = (Owner::try_read(&mut disk)?, disk.attachment()?);
        exit_if_taken(&mut disk, &attachment, &beat, &region);
        if owner.as_ref().is_none_or(|owner| Some(&owner.id) != owner_id(dir).as_ref()) {
            // An earlier release has mounted it.
            write_claim(dir, &mut disk, owner.as_ref())?;
        }
        beat.add_instances(instances);
        let written = beat.advance(&mut disk, true).and_then(|()| disk.flush());
        exit_if_refused(&written, &disk, &region);
        written.map_err(failed(disk.path(), "cannot write its heartbeat"))?;
        let (stop, stopped) = channel();
        let run = move || {
            loop {
                let wake = stopped.recv_timeout(HEARTBEAT_PERIOD);
                exit_if_taken(&mut disk, &attachment, &beat, &region);
                // The mount outlasts the OSD, and must have nothing left to write.
                let is_idle = wake.is_ok() && rustix::fs::syncfs(&lock).is_ok();
                // A failing disk is for the store to report.
                let written = beat.advance(&mut disk, !is_idle);
                exit_if_refused(&written, &disk, &region);
                if wake != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("disk-heartbeat".into()).spawn(run);
        Ok(DiskHeartbeat { stop, thread: thread.map_err(failed(dir, "cannot start a thread"))? })
    }

    /// Records an orderly stop. It waits for the disk, which dropping this value does not.
    pub fn finish(self) {
        let _ = self.stop.send(());
        let _ = self.thread.join();
    }
}

/// The owner loses its registration if it reaches the disk by a new path. Only a claim may register
/// again, so the OSD gives up its mount and leaves that to its next start.
fn exit_if_refused(written: &Result<(), DiskError>, disk: &FileDisk, region: &Region) {
    if written.as_ref().is_err_and(is_conflict) {
        let path = disk.path().display();
        let reason = format!("the reservation of {path} refuses this OSD's writes, so it restarts");
        abandon(region, &reason, 1);
    }
}

fn exit_if_taken(disk: &mut FileDisk, attachment: &str, own: &Heartbeat, region: &Region) {
    let Some(owner) = Owner::read(disk) else { return };
    // A machine that was restored with its memory has the same attachment, but an old count.
    if owner.attachment == attachment
        && Heartbeat::read(disk).is_none_or(|found| found.count <= own.count)
    {
        return;
    }
    let reason = format!(
        "{} was taken over by {} while this OSD ran or was paused, so it stops. Check its store \
         there with `nacre osd fsck`",
        disk.path().display(),
        owner.host
    );
    abandon(region, &reason, REFUSED_STATUS);
}

/// Cuts the index off from the disk, and ends the process.
#[allow(unsafe_code)]
fn abandon(region: &Region, reason: &str, status: u8) -> ! {
    let fenced = region.fence();
    tracing::error!("{reason}");
    if let Err(error) = fenced {
        tracing::error!("cannot detach its index, so power this machine off: {error}");
    }

    // SAFETY: it ends the process without running any code. An orderly stop would write to the disk.
    unsafe { libc::_exit(status.into()) }
}
