//! Lets libvirt's QEMU use the libraries under AppArmor. libvirt compiles a guest's profile when
//! the guest starts, so nothing is reloaded. No rule gives access to a key: libvirt passes that.

use super::machine::{read_if_present, write};
use std::path::Path;

const ABSTRACTION: &str = "/etc/apparmor.d/abstractions/libvirt-qemu";
const RULES: &str = "/etc/apparmor.d/abstractions/libvirt-qemu.d/nacre-ceph";
/// Older releases of libvirt read only this file, which belongs to the administrator.
const LOCAL: &str = "/etc/apparmor.d/local/abstractions/libvirt-qemu";
const INCLUDE: &str = "include if exists <abstractions/libvirt-qemu.d/nacre-ceph>\n";

pub fn allow(directory: &Path) -> anyhow::Result<()> {
    if !Path::new("/etc/apparmor.d").exists() {
        return Ok(());
    }
    write(
        RULES,
        &include_str!("apparmor.rules").replace("DIRECTORY", &directory.to_string_lossy()),
    )?;
    let local = read_if_present(LOCAL)?.unwrap_or_default();
    let is_included =
        read_if_present(ABSTRACTION)?.is_some_and(|text| text.contains("libvirt-qemu.d"));
    if is_included || local.contains(INCLUDE) {
        Ok(())
    } else {
        write(LOCAL, &format!("{INCLUDE}{local}"))
    }
}

pub fn revoke() -> anyhow::Result<()> {
    if let Some(local) = read_if_present(LOCAL)?.filter(|text| text.contains(INCLUDE)) {
        write(LOCAL, &local.replace(INCLUDE, ""))?;
    }
    if Path::new(RULES).exists() {
        std::fs::remove_file(RULES)?;
    }
    Ok(())
}
