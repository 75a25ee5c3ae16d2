//! Persistent reservations, by which a SCSI or NVMe disk itself refuses the writes of a former owner.
//!
//! A disk is reserved only once a host takes it from an owner that may be alive, so other disks never
//! depend on this. The reservation then passes from owner to owner until the disk is wiped or
//! formatted. Nacre keeps no record of it: the disk is asked.
//!
//! The type is "write exclusive, all registrants", and the registrants are the owner's paths to the
//! disk. All hosts use one key. A disk with any other key belongs to another program's fencing, and
//! its reservations are never changed.

mod route;

use super::{BlockDevice, FileDisk, Heartbeat, OpenDiskError, Record as _};
use nacre_store::{DiskError, DiskSync as _};
use nacre_types::checksum::BLOCK;
use route::Route;
use std::io;

const KEY: u64 = u64::from_be_bytes(*b"NACREOSD");

#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    Nobody,
    Nacre,
    AnotherProgram,
}

/// This host's paths to one disk.
struct Routes(Vec<Route>);

impl Routes {
    fn to(disk: &FileDisk) -> Routes {
        Routes(BlockDevice::at(&disk.path).iter().flat_map(Route::all_to).collect())
    }

    /// Does something on the first path where it works.
    fn on_any<T>(&self, act: impl Fn(&Route) -> io::Result<T>) -> io::Result<T> {
        let none = Err(io::Error::other("it is not a whole SCSI or NVMe disk"));
        self.0.iter().fold(none, |result, route| result.or_else(|_| act(route)))
    }

    fn holder(&self) -> io::Result<Holder> {
        Ok(match self.on_any(Route::keys)? {
            keys if keys.is_empty() => Holder::Nobody,
            keys if keys.iter().all(|&key| key == KEY) => Holder::Nacre,
            _ => Holder::AnotherProgram,
        })
    }

    fn is_held_by_nacre(&self) -> bool {
        self.holder().is_ok_and(|holder| holder == Holder::Nacre)
    }

    /// Makes these paths the only ones that may write.
    fn take(&self) -> io::Result<()> {
        let holder: Holder = self.holder()?;
        if holder == Holder::AnotherProgram {
            return Err(io::Error::other("another program has reserved it, or registered with it"));
        }

        self.on_any(|route| {
            route.register(KEY)?;
            let reserved = route.reserve(KEY);

            // Linux's NVMe target lets only the first registrant reserve, but any of them preempt.
            if holder == Holder::Nacre {
                return route.preempt_others(KEY);
            }

            // A reservation that cannot be preempted would tie the disk to this host.
            let taken = reserved.and_then(|()| route.preempt_others(KEY));
            taken.inspect_err(|_| drop(route.clear(KEY)))
        })?;

        for error in self.0.iter().filter_map(|route| route.register(KEY).err()) {
            tracing::warn!(
                "a path to a reserved disk cannot be registered, and so cannot write: {error}"
            );
        }
        Ok(())
    }
}

/// Whether the disk has refused a write because of a reservation.
pub(crate) fn is_conflict(error: &DiskError) -> bool {
    let conflict: String = io::Error::from_raw_os_error(libc::EBADE).to_string();
    matches!(error, DiskError::Io { reason, .. } if reason.ends_with(&conflict))
}

/// Whether a reserved disk on multipath has gained a path, on which it would refuse writes.
pub(crate) fn has_unregistered_path(device: &BlockDevice) -> bool {
    let routes = Routes(Route::all_to(device));
    routes.0.len() > 1
        && routes.is_held_by_nacre()
        && !routes.0.iter().all(|it| it.is_registered(KEY))
}

impl FileDisk {
    /// Has the disk refuse all writes that reach it from other hosts from now on.
    pub(crate) fn reserve(&self) -> io::Result<()> {
        Routes::to(self).take()
    }

    /// Takes the disk's reservation if it has one that could refuse this host's writes. The caller
    /// has made sure that the disk's OSD does not run.
    #[doc(hidden)]
    pub fn follow_reservation(&mut self) -> Result<(), OpenDiskError> {
        let routes = Routes::to(self);
        if routes.0.is_empty() {
            return Ok(());
        }

        // Most disks log a command that they lack as an error, so a write asks first. It tries only
        // one path, which is not enough on multipath.
        let block = self.read_at(Heartbeat::OFFSET, BLOCK);
        let rewritten = block.and_then(|block| self.write_at(Heartbeat::OFFSET, &block));
        let is_refused = rewritten.is_err_and(|error| is_conflict(&error));
        if is_refused || (routes.0.len() > 1 && routes.is_held_by_nacre()) {
            return routes
                .take()
                .map_err(self.failed("its reservation refuses this host's writes"));
        }
        Ok(())
    }

    /// Removes Nacre's reservation, if the disk has one, so that the disk can have another use.
    pub(super) fn release_reservation(&self) -> Result<(), OpenDiskError> {
        let routes = Routes::to(self);
        if !routes.is_held_by_nacre() {
            return Ok(());
        }

        let released = routes.on_any(|route| route.register(KEY).and_then(|()| route.clear(KEY)));
        released.map_err(self.failed("cannot release its reservation"))
    }

    fn failed(&self, what: &str) -> impl FnOnce(io::Error) -> OpenDiskError {
        move |error| {
            let source = io::Error::other(format!("{what}: {error}"));
            OpenDiskError::Open { path: self.path.clone(), source }
        }
    }
}
