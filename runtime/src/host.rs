//! The identity and the programs of this machine.

/// The machine's name up to the first dot, as CRUSH knows it.
pub fn host_name() -> String {
    nacre_net::host::host_name()
}

/// A command for a program that may be in `/usr/sbin`, which ordinary users lack in their path.
pub fn system_program(name: &str) -> std::process::Command {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = std::process::Command::new(name);
    command.env("PATH", format!("{path}:/usr/sbin:/sbin"));
    command
}
