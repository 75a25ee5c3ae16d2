//! Runs `nacre` commands as child processes, so that an action and its command cannot differ.

use crate::actions::Action;
use nacre_net::tls::Credentials;
use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};
use std::cell::OnceCell;
use std::fs::File;
use std::io::{self, Write as _};
use std::process::Output;
use std::time::Duration;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(600);
/// Of the output that a session keeps.
const OUTPUT_BYTES_MAX: usize = 8 << 10;

/// An action that runs or has ended.
pub struct Run {
    pub id: String,
    pub action: &'static Action,
    pub arguments: Vec<String>,
    /// The output, of a success or of a failure.
    pub result: OnceCell<Result<String, String>>,
}

impl Run {
    /// Returns whether the command succeeded.
    pub async fn execute(&self, credentials: &Credentials) -> bool {
        let result =
            match tokio::time::timeout(TIMEOUT, run_nacre(credentials, &self.arguments)).await {
                Ok(Ok(Output { status, stdout, stderr })) => {
                    let all = [stdout, stderr].concat();
                    let (kept, cut) = all.split_at(all.len().min(OUTPUT_BYTES_MAX));
                    let note = if cut.is_empty() { "" } else { "\n(truncated)" };
                    let text = String::from_utf8_lossy(kept).into_owned() + note;
                    if status.success() { Ok(text) } else { Err(text) }
                }
                Ok(Err(error)) => Err(format!("Cannot start the command: {error}")),
                Err(_) => {
                    Err("Stopped after 10 minutes. Run the command in a terminal to finish.".into())
                }
            };
        self.result.get_or_init(|| result).is_ok()
    }
}

/// The credential is passed in memory, and never written to a disk.
pub async fn run_nacre(credentials: &Credentials, arguments: &[String]) -> io::Result<Output> {
    let mut file = File::from(memfd_create("credential", MemfdFlags::CLOEXEC)?);
    fchmod(&file, Mode::RUSR)?;
    file.write_all(credentials.to_toml().as_bytes())?;
    // This path still names the running program after an upgrade has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("nacre").args(arguments).current_dir("/").kill_on_drop(true);
    // A job that copies a bucket may need the key server.
    let is_passed = |name: &[u8]| name.starts_with(b"VAULT_") || name.starts_with(b"BAO_");
    command
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| is_passed(name.as_encoded_bytes())));
    command.env("NACRE_CLUSTER", "/proc/self/fd/0").stdin(file).output().await
}
