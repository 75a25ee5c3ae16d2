//! The kernel's three ways to a block device that a process serves.
//!
//! | driver | while its daemon is dead | needs |
//! |---|---|---|
//! | [`ublk`] | the kernel keeps the device, and sends open requests again | Linux 6.16, to grow |
//! | loop, on a FUSE [`file`] | the keeper has the session; requests are resent | 6.9, to resend |
//! | [`nbd`] | requests wait for a new socket; open ones come again when they time out | 5.15 |

mod device;
pub mod file;
pub mod nbd;
mod netlink;
mod request;
pub mod ublk;

pub use device::{BlockDevice, SECTOR_BYTES};

use crate::program::run;
use std::path::Path;
use std::str::FromStr;

/// How a volume becomes a block device.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Driver {
    Ublk,
    Loop,
    Nbd,
}

impl FromStr for Driver {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Driver, &'static str> {
        match text {
            "ublk" => Ok(Driver::Ublk),
            "loop" => Ok(Driver::Loop),
            "nbd" => Ok(Driver::Nbd),
            _ => Err("a driver is ublk, loop or nbd"),
        }
    }
}

impl Driver {
    /// Those to try on this machine, the best first.
    pub(crate) async fn candidates(chosen: Option<Driver>) -> Vec<Driver> {
        let system = rustix::system::uname();
        let best = chosen.unwrap_or(Driver::best_of(&system.release().to_string_lossy()));
        match (best.load().await, chosen) {
            (_, Some(chosen)) => vec![chosen],
            (true, None) if best != Driver::Loop => vec![best, Driver::Loop],
            _ => vec![Driver::Loop],
        }
    }

    /// The one with which a kernel's devices both grow and survive their daemon.
    fn best_of(release: &str) -> Driver {
        let mut numbers = release.split(['.', '-']).map(|number| number.parse().unwrap_or(0_u32));
        match (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) {
            version if version >= (6, 16) => Driver::Ublk,
            version if ((5, 15)..(6, 9)).contains(&version) => Driver::Nbd,
            _ => Driver::Loop,
        }
    }

    /// Loads its module, and says whether the kernel has it now.
    async fn load(self) -> bool {
        let (module, sign) = match self {
            Driver::Ublk => ("ublk_drv", ublk::CONTROL),
            Driver::Nbd => ("nbd", "/sys/module/nbd"),
            Driver::Loop => return true,
        };
        if !Path::new(sign).exists() {
            // A container may have no such program.
            let _ = run("modprobe", [module]).await;
        }
        Path::new(sign).exists()
    }
}

#[cfg(test)]
mod tests {
    use super::Driver::{self, *};

    #[test]
    fn each_kernel_gets_a_driver_that_survives_and_grows() {
        let releases =
            ["5.10.0-9", "6.1.0-59-amd64", "6.8.0", "6.9-rc1", "6.16.3+deb13", "7.0", ""];
        assert_eq!(releases.map(Driver::best_of), [Loop, Nbd, Nbd, Loop, Ublk, Ublk, Loop]);
    }
}
