//! The setting for bulk connections. It is an environment variable, because it must also reach
//! clients, and applies before a process has contacted the monitors.

use std::ffi::OsStr;
use std::io;

const VARIABLE: &str = "NACRE_BULK_TCP";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// An OSD listens on the TCP port that has the number of its UDP port, if that is free.
    On,
    /// An OSD listens on a TCP port that the kernel chooses.
    AnyPort,
    Off,
}

impl Mode {
    pub fn from_env() -> io::Result<Mode> {
        std::env::var_os(VARIABLE).map_or(Ok(Mode::On), |value| Mode::parse(&value))
    }

    pub fn parse(value: &OsStr) -> io::Result<Mode> {
        match value.to_str() {
            Some("on") => Ok(Mode::On),
            Some("any-port") => Ok(Mode::AnyPort),
            Some("off") => Ok(Mode::Off),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{VARIABLE} is {value:?}: set it to on, off or any-port"),
            )),
        }
    }
}
