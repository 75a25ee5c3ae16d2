//! Root on a monitor's machine can administer the cluster. It can read the CA's key anyway.

use super::{Context, auth};
use crate::ADMIN;
use nacre_process::background::{DaemonName, FOLDER, Folder, daemons};
use nacre_types::EntityName;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

/// Without a quorum nothing is issued, and `nacre explain` must not wait long for that.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(10);

/// The administrator of the machine whose monitor has this name.
pub fn entity(monitor: &str) -> EntityName {
    EntityName::Client(format!("admin-{}", monitor.chars().take(40).collect::<String>()))
}

/// Has an administrator's credential issued to the usual place, if this user can read the keyring
/// of a monitor. Where that fails, the keyring itself serves for commands to the monitors.
pub(super) fn credential_file(context: &Context) -> Option<PathBuf> {
    static FILE: OnceLock<Option<PathBuf>> = OnceLock::new();
    let find = || {
        let folder = Folder(FOLDER.into());
        let (name, keyring) = daemons(&folder).ok()?.into_iter().find_map(|daemon| {
            let keyring = folder.dir(&daemon).join("keyring.nacre");
            let DaemonName::Mon(name) = daemon else { return None };
            keyring.exists().then_some((name, keyring))
        })?;
        let timeout = context.timeout.min(ISSUE_TIMEOUT);
        let as_monitor =
            Context { cluster: Some(keyring.clone()), format: context.format, timeout };
        match issue(&as_monitor, &entity(&name)) {
            Ok(()) => {
                eprintln!("wrote the credentials of {} to {ADMIN}", entity(&name));
                Some(ADMIN.into())
            }
            Err(error) => {
                eprintln!(
                    "using the keyring of mon.{name}, because {ADMIN} cannot be issued: {error}"
                );
                Some(keyring)
            }
        }
    };
    FILE.get_or_init(find).clone()
}

fn issue(as_monitor: &Context, entity: &EntityName) -> anyhow::Result<()> {
    let file = Path::new(ADMIN);
    std::fs::create_dir_all(file.parent().unwrap_or(file))?;
    Ok(auth::issue(as_monitor, entity, auth::all_caps())?.save(file)?)
}
