//! The mount options of a shared volume. Each is honoured or refused.

use crate::{Kind, Refusal, ShareMount};

/// How a shared volume is mounted. The default is `rw,exec,nosuid,nodev`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShareOptions {
    pub read_only: bool,
    suid: bool,
    dev: bool,
    noexec: bool,
    dirsync: bool,
}

impl ShareOptions {
    /// Parses options as mount(8) takes them. Of two that conflict, the later one counts.
    pub fn parse(options: &[String]) -> Result<ShareOptions, Refusal> {
        let mut parsed = ShareOptions::default();
        for option in options.iter().flat_map(|options| options.split(',')) {
            match option {
                "ro" | "rw" => parsed.read_only = option == "ro",
                "suid" | "nosuid" => parsed.suid = option == "suid",
                "dev" | "nodev" => parsed.dev = option == "dev",
                "exec" | "noexec" => parsed.noexec = option == "noexec",
                "dirsync" => parsed.dirsync = true,
                // Every mount behaves like this.
                "noatime" | "nodiratime" | "async" => {}
                _ => {
                    let message = format!(
                        "{option:?} is not a mount option of shared volumes: use ro, noexec, \
                         suid, dev, dirsync or noatime"
                    );
                    return Err(Refusal::new(Kind::Invalid, message));
                }
            }
        }
        Ok(parsed)
    }

    /// Returns `mount` with these options.
    pub(super) fn apply(self, mount: ShareMount) -> ShareMount {
        ShareMount {
            read_only: self.read_only,
            no_suid: !self.suid,
            no_devices: !self.dev,
            no_programs: self.noexec,
            dirsync: self.dirsync,
            ..mount
        }
    }

    /// Whether `staged` has these options.
    pub(super) fn fit(self, staged: &ShareMount) -> bool {
        self.apply(staged.clone()) == *staged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &str) -> Result<ShareMount, Refusal> {
        Ok(ShareOptions::parse(&[options.into()])?.apply(ShareMount::default()))
    }

    #[test]
    fn the_later_option_counts_and_the_default_is_safe() {
        let safe = ShareMount { no_suid: true, no_devices: true, ..ShareMount::default() };
        assert_eq!(parse("noatime"), Ok(safe.clone()));
        assert_eq!(parse("ro,suid,dev,noexec,rw,nosuid,nodev,exec"), Ok(safe));
        let open = ShareMount { read_only: true, no_programs: true, ..ShareMount::default() };
        assert_eq!(parse("ro,suid,dev,noexec"), Ok(open));
    }

    #[test]
    fn options_that_would_have_no_effect_are_refused() {
        for option in ["sync", "strictatime", "discard", "uid=5", "bind", ""] {
            assert_eq!(parse(option).unwrap_err().kind, Kind::Invalid, "{option}");
        }
    }
}
