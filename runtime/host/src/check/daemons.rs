//! Checks of the daemons that this machine has, and of their way to the cluster.

use super::Report;
use crate::services;
use anyhow::{Context as _, ensure};
use nacre_admin::mon;
use nacre_console::Context;
use nacre_daemon::Settings;
use nacre_process::background::{DaemonName, Folder};
use nacre_runtime::driver::{OpenOsdError, find_whole_disk, kv_dir, osd_identity};
use nacre_runtime::private::check_private;
use nacre_runtime::tls::Credentials;
use std::fmt;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

const ASK_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct ForeignAddress(IpAddr);

impl fmt::Display for ForeignAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its settings.toml has {}, which is not an address of this machine", self.0)
    }
}

pub(super) fn all(report: &mut Report, context: &Context, folder: &Folder, own: &[DaemonName]) {
    for daemon in own {
        let (check, dir) = (daemon.to_string(), folder.dir(daemon));
        match files(daemon, &dir) {
            Err(error) => {
                let fix = match error.downcast_ref::<ForeignAddress>() {
                    Some(ForeignAddress(old)) => format!(
                        "if this host has a new address, run `nacre host renumber {old}=NEW`; \
                         otherwise restore the address, then run `nacre host start`"
                    ),
                    None => "correct that, then run `nacre host start`".into(),
                };
                report.bad(&check, nacre_console::sentence(&error), &fix);
            }
            Ok(()) if services::is_running(folder, daemon) => report.good(&check, "running"),
            Ok(()) => report.doubtful(&check, "not running", "nacre host start"),
        }
        let is_on_device = || dir.join("data").metadata().is_ok_and(|data| !data.is_file());
        if osd_identity(&dir).is_ok_and(|osd| !osd.is_whole_disk()) && is_on_device() {
            let finding = format!("its data is lost if {} is", dir.display());
            report.doubtful(
                &check,
                finding,
                "keep that on a reliable disk, or `nacre device convert`",
            );
        }
    }
    leftovers(report, folder);
    let keyrings = own.iter().map(|daemon| folder.dir(daemon).join("keyring.nacre"));
    let usable = keyrings.into_iter().find(|path| {
        Credentials::load(path).is_ok_and(|own| own.key_pem != Credentials::SEALED_KEY)
    });
    if let Some(keyring) = usable {
        let timeout = context.timeout.min(ASK_TIMEOUT);
        let own = Context { cluster: Some(keyring), format: context.format, timeout };
        let quorum = own.ask(&mon::QuorumStatus {});
        let finding = quorum.map(|quorum| format!("quorum {}", quorum.quorum_names.join(",")));
        report.require("monitors", finding, "see `nacre explain mon`, and open UDP port 6789");
    }
}

/// Fails where the daemon would refuse to start.
fn files(daemon: &DaemonName, dir: &Path) -> anyhow::Result<()> {
    let identity = matches!(daemon, DaemonName::Osd(_)).then(|| osd_identity(dir)).transpose()?;
    if let Some(osd) = identity.as_ref().filter(|osd| osd.is_whole_disk() && !kv_dir(dir).exists())
    {
        if nacre_keys::disk::Encrypted::find(&osd.uuid)?.is_some() {
            return Ok(());
        }
        // Its files are on its disk, which is not mounted.
        let missing = OpenOsdError::DiskMissing { osd: osd.osd, uuid: osd.uuid.clone() };
        return find_whole_disk(osd.osd, &osd.uuid, osd.device.as_deref())?
            .map(drop)
            .ok_or_else(|| missing.into());
    }
    check_private(dir)?;
    let (settings, keyring) =
        (Settings::load(dir)?, Credentials::load(&dir.join("keyring.nacre"))?);
    let address = settings.listen.ip();
    UdpSocket::bind((address, 0)).context(ForeignAddress(address))?;
    if let Some(osd) = identity {
        ensure!(
            keyring.fsid == osd.fsid && keyring.entity.to_string() == format!("osd.{}", osd.osd),
            "its keyring belongs to {} of cluster {}",
            keyring.entity,
            keyring.fsid
        );
    }
    Ok(())
}

fn leftovers(report: &mut Report, folder: &Folder) {
    let entries = std::fs::read_dir(&folder.0).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|one| one.file_name().into_string().ok()).collect();
    names.sort();
    for name in names {
        let (finding, fix) = match name.as_str() {
            "joining.nacre" => {
                ("a join was not finished", "repeat `nacre join`, or delete the file")
            }
            "converting" => ("a conversion was not finished", "repeat `nacre device convert`"),
            "new" | "new.nacre" => ("a command was interrupted", "repeat it"),
            name if name.starts_with("removed-") || name.starts_with("ejected-") => (
                "the directory of a former daemon",
                "delete it once the cluster is healthy without it",
            ),
            _ => continue,
        };
        report.doubtful(&format!("leftover {}", folder.0.join(name).display()), finding, fix);
    }
}
