//! The settings for bulk connections. They are environment variables, because they must also reach
//! clients, and apply before a process has contacted the monitors.

use std::ffi::OsStr;
use std::io;

const VARIABLE: &str = "NACRE_BULK_TCP";
const LOCAL_VARIABLE: &str = "NACRE_LOCAL_SOCKET";

/// Whether peers in the same network namespace use a Unix socket instead of TCP.
pub fn is_local_enabled() -> io::Result<bool> {
    match std::env::var_os(LOCAL_VARIABLE).filter(|value| !value.is_empty()) {
        Some(value) if value == "off" => Ok(false),
        Some(value) if value != "on" => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{LOCAL_VARIABLE} is {value:?}: set it to on or off"),
        )),
        _ => Ok(true),
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// A daemon listens on the TCP port that has the number of its UDP port, if that is free.
    On,
    /// A daemon listens on a TCP port that the kernel chooses.
    AnyPort,
    Off,
}

impl Mode {
    pub fn from_env() -> io::Result<Mode> {
        let value = std::env::var_os(VARIABLE).filter(|value| !value.is_empty());
        value.map_or(Ok(Mode::On), |value| Mode::parse(&value))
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
