//! The system's programs for file systems and mounts: run without a shell, in a clean environment,
//! with as much of their output as a person can use.
//!
//! They are programs and not system calls for a reason: a mount that waits for an absent cluster
//! cannot be killed, and must not keep this process from ending.

use crate::{Kind, Refusal};
use std::ffi::OsStr;
use std::io;
use std::process::Stdio;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

/// Of each stream; what comes after it is read and dropped.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
/// What a refusal shows of it.
const SHOWN_CHARS_MAX: usize = 500;

/// How a program ended.
#[derive(Debug)]
pub struct Output {
    /// The program with its arguments.
    pub line: String,
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Output {
    /// The output if all went well, else what went wrong.
    pub fn success(self) -> Result<Output, Refusal> {
        if self.code == 0 { Ok(self) } else { Err(self.refusal()) }
    }

    /// An `Internal` refusal with the command line, the exit code, and the first 500 characters of
    /// what the program said.
    pub fn refusal(&self) -> Refusal {
        let said = if self.err.trim().is_empty() { self.out.trim() } else { self.err.trim() };
        let said = match said.char_indices().nth(SHOWN_CHARS_MAX) {
            Some((end, _)) => &said[..end],
            None => said,
        };
        let said = said.split('\n').map(str::trim).collect::<Vec<_>>().join(" ");
        Refusal::new(Kind::Internal, format!("'{}' failed ({}): {said}", self.line, self.code))
    }
}

/// Runs a program to its end. It goes on if nobody waits for it any more, or if this process ends.
pub async fn run<I, A>(program: &str, arguments: I) -> Result<Output, Refusal>
where
    I: IntoIterator<Item = A>,
    A: AsRef<OsStr>,
{
    run_with_input(program, arguments, Stdio::null()).await
}

/// Like [`run`], with a standard input.
pub async fn run_with_input(
    program: &str,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    input: Stdio,
) -> Result<Output, Refusal> {
    let mut line = program.to_owned();
    let mut command = Command::new(program);
    for argument in arguments {
        line.push(' ');
        line.push_str(&argument.as_ref().to_string_lossy());
        command.arg(argument);
    }
    command
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("LC_ALL", "C")
        // In a container, device-mapper would wait for ever for the host's udev.
        .env("DM_DISABLE_UDEV", "1")
        .current_dir("/")
        .stdin(input)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        // Whoever types Ctrl-C means this process, not a file system that is being made.
        .process_group(0);
    let mut child = command.spawn().map_err(|error| missing(program, &error))?;
    let (out, err) = tokio::join!(read(child.stdout.take()), read(child.stderr.take()));
    let status = child.wait().await.map_err(|error| Refusal::internal(&line, error))?;
    match status.code() {
        Some(code) => Ok(Output { line, code, out, err }),
        None => Err(Refusal::internal(&line, status)),
    }
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> String {
    let Some(mut stream) = stream else { return String::new() };
    let mut bytes = Vec::new();
    // What was read until an error is better than nothing; the exit code decides.
    let _ = (&mut stream).take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await;
    let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

fn missing(program: &str, error: &io::Error) -> Refusal {
    if error.kind() != io::ErrorKind::NotFound {
        return Refusal::internal(&format!("cannot run '{program}'"), error);
    }
    let package = match program {
        "mkfs.ext4" | "e2fsck" | "resize2fs" => "e2fsprogs",
        "mkfs.xfs" | "xfs_growfs" | "xfs_logprint" => "xfsprogs",
        "mkfs.btrfs" | "btrfs" => "btrfs-progs",
        "mount" | "umount" | "losetup" => "mount",
        "cryptsetup" => "cryptsetup-bin",
        "blkid" | "unshare" => "util-linux",
        _ => "coreutils",
    };
    Refusal::new(
        Kind::Unsupported,
        format!("this machine has no '{program}': install it, for example 'apt install {package}'"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_missing_program_is_named_with_its_package() {
        let refusal = missing("mkfs.xfs", &io::ErrorKind::NotFound.into());
        assert_eq!(refusal.kind, Kind::Unsupported);
        assert!(refusal.message.contains("apt install xfsprogs"), "{refusal}");
        assert_eq!(run("no-such-program", [""]).await.unwrap_err().kind, Kind::Unsupported);
    }

    #[tokio::test]
    async fn much_output_neither_blocks_a_program_nor_stays_in_memory() {
        let output = run("seq", ["1000000"]).await.unwrap().success().unwrap();
        assert_eq!(output.out.len() as u64, OUTPUT_BYTES_MAX);
    }

    #[tokio::test]
    async fn a_refusal_says_what_the_program_said() {
        let refusal = run("ls", ["/no/such"]).await.unwrap().success().unwrap_err();
        assert!(refusal.message.contains("'ls /no/such' failed (2)"), "{refusal}");
        assert!(refusal.message.contains("No such file"), "{refusal}");
    }
}
