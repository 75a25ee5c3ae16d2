//! `ceph`: sends one of [`nacre_ceph::commands`].

use crate::arguments::{Arguments, misuse};
use crate::program::{Program, connected, note, print};
use nacre_ceph::{Error, Result, commands};
use nacre_client::Cluster;
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};

pub const PROGRAM: Program = Program {
    name: "ceph",
    aliases: "-f=format -o=out-file -s=status -w=watch",
    valued: "connect-timeout format out-file",
    usage: || {
        commands::usage()
            + "\nOptions: --format json|json-pretty, -o FILE, --connect-timeout SECONDS\n"
    },
    main,
    failure,
};

fn failure(error: &Error) -> (i32, String) {
    let errno = if error.errno == 0 { libc::EINVAL } else { error.errno };
    let name = match errno {
        libc::EACCES => "EACCES",
        libc::EBUSY => "EBUSY",
        libc::EEXIST => "EEXIST",
        libc::EINVAL => "EINVAL",
        libc::ENOENT => "ENOENT",
        libc::ENOTSUP => "ENOTSUP",
        libc::EPERM => "EPERM",
        libc::ETIMEDOUT => "ETIMEDOUT",
        _ => &errno.to_string(),
    };
    (errno, format!("Error {name}: {error}"))
}

fn main(mut arguments: Arguments) -> Result<()> {
    for (name, value) in &arguments.options {
        match name.as_str() {
            "format" | "out-file" => {}
            "connect-timeout" => arguments.config.set("client_mount_timeout", value)?,
            "status" => arguments.words.insert(0, name.clone()),
            _ if name.starts_with('-') => arguments.words.push(name.clone()),
            _ => arguments.words.push(format!("--{name}")),
        }
    }
    if arguments.words.is_empty() {
        return Err(misuse("the command is missing: see `ceph --help`"));
    }
    // A mistake is reported without a cluster.
    commands::from_words(&arguments.words)?;
    connected(&arguments, |arguments, cluster| Box::pin(run(arguments, cluster)))
}

async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let mut command = commands::from_words(&arguments.words)?;
    command["format"] = arguments.get("format").into();
    let output = commands::run(cluster, &command.to_string(), Default::default()).await?;
    if !output.status.is_empty() {
        note(&output.status);
    }
    let Some(path) = arguments.get("out-file").filter(|path| *path != "-") else {
        return print(&String::from_utf8_lossy(&output.data));
    };
    let mode = if arguments.words[0].starts_with("auth") { 0o600 } else { 0o666 };
    let file =
        std::fs::File::options().write(true).create(true).truncate(true).mode(mode).open(path);
    let written = file
        .and_then(|mut file| {
            let old = file.metadata()?;
            if mode == 0o600 && old.is_file() && old.permissions().mode() & 0o007 != 0 {
                file.set_permissions(std::fs::Permissions::from_mode(mode))?;
            }
            file.write_all(&output.data)
        })
        .map_err(Error::from);
    written.map_err(|error| Error::new(error.errno, format!("cannot write {path}: {error}")))
}
