//! `fusermount3`, which mounts for those who are not root.

use super::{KIND, MountOptions};
use crate::protocol::DATA_BYTES_MAX;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, recvmsg};
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};

const PROGRAM: &str = "fusermount3";

/// The helper opens `/dev/fuse` itself and sends it over a socket, which is its standard input.
pub(super) fn mount(path: &Path, options: &MountOptions) -> io::Result<OwnedFd> {
    let (ours, theirs) = UnixStream::pair()?;
    let helper = Command::new(PROGRAM)
        .arg("-o")
        .arg(text(options))
        .arg("--")
        .arg(path)
        .env("_FUSE_COMMFD", "0")
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| missing(&error))?;
    let device = receive(&ours);
    drop(ours);
    let output = helper.wait_with_output()?;
    match device? {
        Some(device) if output.status.success() => Ok(device),
        _ => Err(failed(&output.stderr)),
    }
}

/// nosuid and nodev are a matter of course there.
fn text(options: &MountOptions) -> String {
    let subtype = KIND.trim_start_matches("fuse.");
    let source = options.source.replace('\\', "\\\\").replace(',', "\\,");
    let mut text = format!("fsname={source},subtype={subtype},max_read={DATA_BYTES_MAX}");
    for (is_set, option) in [
        (options.read_only, ",ro"),
        (options.allow_other, ",allow_other"),
        (options.default_permissions, ",default_permissions"),
        (options.no_programs, ",noexec"),
    ] {
        if is_set {
            text.push_str(option);
        }
    }
    text
}

/// `None` if the helper ends without having sent anything.
fn receive(socket: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let flags = RecvFlags::CMSG_CLOEXEC;
    let message = recvmsg(socket, &mut [IoSliceMut::new(&mut byte)], &mut ancillary, flags)?;
    if message.flags.contains(ReturnFlags::CTRUNC) {
        return Err(io::Error::other(format!("{PROGRAM} sent more than a descriptor")));
    }
    let device = ancillary.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    Ok(device)
}

pub(super) fn unmount(path: &Path, lazy: bool) -> io::Result<()> {
    let mut command = Command::new(PROGRAM);
    command.arg("-u");
    if lazy {
        command.arg("-z");
    }
    command.env("LC_ALL", "C");
    let output = command.arg("--").arg(path).output().map_err(|error| missing(&error))?;
    if output.status.success() {
        return Ok(());
    }
    let error = failed(&output.stderr);
    let is_busy = output.stderr.trim_ascii_end().ends_with(b"busy");
    Err(if is_busy { io::Error::new(io::ErrorKind::ResourceBusy, error) } else { error })
}

fn missing(error: &io::Error) -> io::Error {
    let reason = format!(
        "only root mounts without {PROGRAM}, which cannot be started: {error} (install fuse3)"
    );
    io::Error::new(error.kind(), reason)
}

fn failed(said: &[u8]) -> io::Error {
    let said = String::from_utf8_lossy(said);
    io::Error::other(match said.trim() {
        "" => format!("{PROGRAM} failed without a word"),
        said => said.to_owned(),
    })
}
