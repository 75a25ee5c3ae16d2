//! The name of this machine.

/// The machine's name up to the first dot, as CRUSH knows it.
pub fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    name.split('.').next().unwrap_or("localhost").to_string()
}
