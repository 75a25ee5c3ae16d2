//! `mount.nacre`: what `mount(8)` calls for a line of `/etc/fstab`. It is this program under
//! another name, and says the same as `nacre fs mount`.
//!
//! ```text
//!  files  /srv/files  nacre  credential=/etc/nacre/web.nacre,_netdev  0 0
//! ```

use anyhow::{Context as _, bail};
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

pub const NAME: &str = "mount.nacre";
const USAGE: &str = "mount.nacre FILESYSTEM DIR [-o OPTIONS]";
/// Of no meaning here, or how it is anyway.
const IGNORED: &[&str] = &[
    "rw",
    "defaults",
    "auto",
    "noauto",
    "user",
    "nouser",
    "users",
    "owner",
    "group",
    "_netdev",
    "nofail",
    "async",
    "exec",
    "relatime",
    "noatime",
    "nodiratime",
];

/// Becomes `nacre fs mount`; returns only if that fails.
pub fn run(arguments: impl Iterator<Item = OsString>) -> anyhow::Error {
    let texts: Result<Vec<String>, OsString> = arguments.map(OsString::into_string).collect();
    let command = match texts {
        Ok(arguments) => translate(&arguments),
        Err(argument) => {
            Err(anyhow::anyhow!("the argument {} is not valid UTF-8", argument.display()))
        }
    };
    match command {
        Ok(Some(command)) => match std::env::current_exe() {
            Ok(program) => Command::new(program).args(command).exec().into(),
            Err(error) => error.into(),
        },
        Ok(None) => std::process::exit(0),
        Err(error) => error,
    }
}

/// The arguments of `nacre`; `None` where nothing is to be done.
fn translate(arguments: &[String]) -> anyhow::Result<Option<Vec<String>>> {
    let (mut places, mut options, mut sloppy) = (Vec::new(), Vec::new(), false);
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        match argument.as_str() {
            "-o" => options.extend(rest.next().context(USAGE)?.split(',')),
            // The type, and a namespace that this process is in already.
            "-t" | "-N" => drop(rest.next().context(USAGE)?),
            flags if flags.starts_with('-') => {
                if flags.contains('f') {
                    return Ok(None);
                }
                sloppy |= flags.contains('s');
            }
            place => places.push(place),
        }
    }
    let [name, dir] = places[..] else { bail!("{USAGE}") };
    let (mut before, mut after) = (Vec::new(), Vec::new());
    for option in options.into_iter().filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some(("credential", file)) => before.extend(["--cluster", file]),
            Some(("timeout", seconds)) => before.extend(["--timeout", seconds]),
            Some(("subvolume", name)) => after.extend(["--subvolume", name]),
            Some(("path", path)) => after.extend(["--path", path]),
            Some(("snapdirname", name)) => after.extend(["--snapdirname", name]),
            Some(("log", file)) => after.extend(["--log", file]),
            None if option == "ro" => after.push("--read-only"),
            None if option == "dirsync" => after.push("--dirsync"),
            None if option == "write_behind" => after.push("--write-behind"),
            None if option == "no_metadata_cache" => after.push("--no-metadata-cache"),
            None if option == "strict" => after.push("--strict"),
            None if option == "wait_only" => after.push("--wait-only"),
            None if option == "noexec" => after.push("--noexec"),
            None if option == "nosuid" => after.push("--nosuid"),
            None if option == "nodev" => after.push("--nodev"),
            // mount(8) does not pass `suid` and `dev` on.
            None if matches!(option, "suid_dev" | "suid" | "dev") => after.push("--suid-dev"),
            None if IGNORED.contains(&option) => {}
            _ if sloppy || option.starts_with("x-") || option.starts_with("comment=") => {}
            _ => bail!(
                "'{option}' is not a Nacre mount option: the options are credential=FILE, \
                 subvolume=NAME, path=/SUB/DIR, log=FILE, timeout=SECONDS, ro, noexec, dirsync, \
                 snapdirname=NAME, write_behind, no_metadata_cache, strict, suid_dev and wait_only"
            ),
        }
    }
    after.dedup();
    let words = before.into_iter().chain(["fs", "mount", name, dir]).chain(after);
    Ok(Some(words.map(String::from).collect()))
}

/// Whether this program was called by that name.
pub fn is_called(program: Option<&OsString>) -> bool {
    program.is_some_and(|program| Path::new(program).file_name().is_some_and(|name| name == NAME))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> anyhow::Result<Option<String>> {
        let words: Vec<String> = line.split(' ').map(String::from).collect();
        translate(&words).map(|command| command.map(|words| words.join(" ")))
    }

    #[test]
    fn options_of_fstab_become_those_of_the_command() {
        let said = |line: &str| translated(line).unwrap();
        let plain = said("files /mnt -o rw,_netdev,x-systemd.automount").unwrap();
        assert_eq!(plain, "fs mount files /mnt");
        let all = said("files /mnt -n -o ro,suid,dev,credential=/etc/web.nacre,log=/l,timeout=5");
        let expected = "--cluster /etc/web.nacre --timeout 5 fs mount files /mnt \
                        --read-only --suid-dev --log /l";
        assert_eq!(all.unwrap(), expected);
        let user = said("files /mnt -o rw,noexec,nosuid,nodev,user").unwrap();
        assert_eq!(user, "fs mount files /mnt --noexec --nosuid --nodev");
        let devices = said("files /mnt -o dev,nosuid").unwrap();
        assert_eq!(devices, "fs mount files /mnt --suid-dev --nosuid");
        assert_eq!(said("files /mnt -o suid_dev").unwrap(), "fs mount files /mnt --suid-dev");
        let behind = said("files /mnt -o write_behind").unwrap();
        assert_eq!(behind, "fs mount files /mnt --write-behind");
        assert_eq!(said("files /mnt -o strict").unwrap(), "fs mount files /mnt --strict");
        let waiting = said("files /mnt -o wait_only").unwrap();
        assert_eq!(waiting, "fs mount files /mnt --wait-only");
        let part = said("files /mnt -o subvolume=web,path=/a/b").unwrap();
        assert_eq!(part, "fs mount files /mnt --subvolume web --path /a/b");
        assert_eq!(said("files /mnt -f"), None);
        assert_eq!(said("files /mnt -s -o what").unwrap(), "fs mount files /mnt");
    }

    #[test]
    fn what_is_wrong_is_named() {
        let error = |line: &str| translated(line).unwrap_err().to_string();
        assert!(error("files /mnt -o credentials=x").contains("'credentials=x' is not a Nacre"));
        assert_eq!(error("files"), USAGE);
        assert_eq!(error("files /mnt -o"), USAGE);
    }
}
