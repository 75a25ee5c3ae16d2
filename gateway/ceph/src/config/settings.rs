//! Which of Ceph's settings are honored, which are refused, and which have no effect.

use crate::{Error, Result, images, warn_once};

#[derive(Clone, Copy)]
pub enum Kind {
    Text,
    Flag,
    Number,
    Seconds,
    Features,
    /// Any other value is not supported.
    OneOf(&'static [&'static str]),
}

use Kind::{Features, Flag, Number, OneOf, Seconds, Text};

/// The name, default and kind of each setting that has an effect.
pub const HONORED: &[(&str, &str, Kind)] = &[
    ("client_acl_type", "", OneOf(&["", "posix_acl"])),
    ("client_fs", "", Text),
    ("client_mds_namespace", "", Text),
    ("client_mount_gid", "-1", Text),
    ("client_mount_timeout", "300", Seconds),
    ("client_mount_uid", "-1", Text),
    ("client_mountpoint", "/", Text),
    ("client_permissions", "true", OneOf(&["true", "1"])),
    ("client_snapdir", ".snap", OneOf(&[".snap"])),
    ("crush_location", "", Text),
    ("fsid", "", Text),
    ("fuse_default_permissions", "false", OneOf(&["false", "0"])),
    ("key", "", Text),
    ("keyfile", "", Text),
    ("keyring", "", Text),
    ("mon_host", "", Text),
    ("rados_mon_op_timeout", "0", Seconds),
    ("rados_osd_op_timeout", "0", Seconds),
    ("rbd_blocklist_on_break_lock", "true", Flag),
    ("rbd_cache", "true", Flag),
    ("rbd_cache_max_dirty", "25165824", Number),
    ("rbd_cache_policy", "writearound", OneOf(&["writearound", "writeback", "writethrough"])),
    ("rbd_cache_writethrough_until_flush", "true", Flag),
    ("rbd_default_clone_format", "auto", OneOf(&["auto", "1", "2"])),
    ("rbd_default_data_pool", "", Text),
    ("rbd_default_features", "61", Features),
    ("rbd_default_format", "2", OneOf(&["2"])),
    ("rbd_default_map_options", "", Text),
    ("rbd_default_order", "22", Number),
    ("rbd_default_pool", "rbd", Text),
    ("rbd_default_stripe_count", "0", Number),
    ("rbd_default_stripe_unit", "0", Number),
    ("rbd_move_to_trash_on_remove", "false", Flag),
    ("rbd_move_to_trash_on_remove_expire_seconds", "0", Number),
    ("rbd_skip_partial_discard", "false", Flag),
];

/// Settings that begin with these change what a client does, so they may only be off.
const REFUSED: &[&str] = &[
    "rbd_qos_",
    "rbd_persistent_cache_mode",
    "rbd_plugins",
    "rbd_move_parent_to_trash",
    "mon_dns_",
];
/// These concern Ceph's daemons, or ask for the authentication that Nacre always has.
const IRRELEVANT: &[&str] = &[
    "auth_",
    "cephx_",
    "bluestore_",
    "cluster_",
    "public_",
    "mds_",
    "mgr_",
    "mon_",
    "osd_",
    "rgw_",
    "ms_bind",
];
/// These tune Ceph's client or its log.
const TUNING: &[&str] = &[
    "admin_socket",
    "client_",
    "crush_location_hook",
    "debug_",
    "err_to_",
    "fuse_",
    "log_",
    "ms_",
    "objecter_",
    "rados_",
    "rbd_",
    "run_dir",
];

/// Ceph takes spaces, dashes and underscores in a name for the same.
pub fn normalized(name: &str) -> String {
    name.split_whitespace().collect::<Vec<_>>().join("_").replace('-', "_")
}

pub fn boolean(text: &str) -> Option<bool> {
    text.to_lowercase().parse().ok().or_else(|| Some(text.parse::<i64>().ok()? != 0))
}

fn is_among(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether the setting is known to need no value on a command line.
pub fn is_flag(name: &str) -> bool {
    matches!(default(name), Ok("true" | "false")) || is_among(name, &["log_to_", "err_to_"])
}

/// Whether the setting is known to need a value.
pub fn has_value(name: &str) -> bool {
    let others = ["admin_socket", "auth_client_required", "auth_supported", "log_file"];
    let is_honored = HONORED.iter().any(|(known, ..)| *known == name);
    others.contains(&name) || is_honored && !is_flag(name)
}

pub fn default(name: &str) -> Result<&'static str> {
    match HONORED.iter().find(|(known, ..)| *known == name) {
        Some((_, default, _)) => Ok(default),
        None if is_among(name, IRRELEVANT) || is_among(name, TUNING) => Ok(""),
        None => Err(Error::new(libc::ENOENT, format!("there is no setting '{name}'"))),
    }
}

/// Returns the canonical form of a value, or refuses it.
pub fn check(name: &str, value: &str) -> Result<String> {
    default(name)?;
    let refused = || Error::unsupported(format!("'{name} = {value}' is not supported: remove it"));
    let checked = match HONORED.iter().find(|(known, ..)| *known == name).map(|row| row.2) {
        Some(Text) => Some(value.into()),
        Some(Flag) => boolean(value).map(|flag| flag.to_string()),
        Some(Number) => nacre_types::parse_size(value).ok().map(|number| number.to_string()),
        Some(Seconds) => {
            value.parse().is_ok_and(|it: f64| (0.0..1e9).contains(&it)).then(|| value.into())
        }
        Some(Features) => Some(images::features::parse(value)?.to_string()),
        Some(OneOf(values)) if values.contains(&value) => Some(value.into()),
        Some(OneOf([only])) if boolean(value).is_some_and(|value| value.to_string() == *only) => {
            Some((*only).into())
        }
        Some(OneOf(_)) => return Err(refused()),
        None if is_among(name, REFUSED) && !["", "0", "false", "disabled"].contains(&value) => {
            return Err(refused());
        }
        None => {
            if !is_among(name, IRRELEVANT) {
                warn_once(&format!("the setting {name} has no effect"));
            }
            Some(value.into())
        }
    };
    // It is Ceph's default, and only allows a discard to do less.
    if name == "rbd_skip_partial_discard" && boolean(value) == Some(true) {
        warn_once(&format!("the setting {name} has no effect: a discard always zeroes"));
    }
    checked.ok_or_else(|| Error::invalid(format!("'{value}' is not a valid value of {name}")))
}
