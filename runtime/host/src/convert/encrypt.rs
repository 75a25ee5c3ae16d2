//! `nacre device encrypt`: converts each OSD of a host that is not encrypted.

use super::{Conversion, POLL_PERIOD, STATE_FILE, carry_out, is_sound, load, prepare};
use crate::machine::{Disk, IndexPlace, lock_folder};
use crate::turn::Turn;
use crate::{FolderArgs, encryption, services};
use anyhow::{Context as _, Result, ensure};
use clap::Args;
use nacre_console::{Context, output};
use nacre_keys::disk::Encrypted;
use nacre_keys::unlock::credential_file;
use nacre_procedures::pg;
use nacre_process::background::{DaemonName, Folder, daemons};
use nacre_runtime::disk::{default_index_bytes, search_free};
use nacre_runtime::driver::osd_identity;
use serde_json::json;

/// The header takes less than this of a disk, and an index at most half of the rest.
const HEADER_BYTES_MAX: u64 = 16 << 20;

#[derive(Args)]
pub struct EncryptArgs {
    /// Do not move each OSD's data away first, for a cluster that has no place for it. Its PGs have
    /// one copy less, and at least two, until the new OSD has recovered.
    #[arg(long)]
    reduce_redundancy: bool,
    #[command(flatten)]
    folder: FolderArgs,
}

pub fn encrypt(context: &Context, args: &EncryptArgs) -> Result<()> {
    let (folder, _lock) = lock_folder(&args.folder.dir)?;
    encryption::is_wanted(context, Some(true))?;
    encryption::check(&[], IndexPlace::Disk(None))?;
    let mut done = Vec::new();
    let mut convert = |disk: &Disk, conversion: &Conversion| {
        let mut turn = Turn::new(context, format!("osd.{}", conversion.osd));
        wait_for_turn(context, &folder, &mut turn)?;
        let most = (disk.size_bytes() - HEADER_BYTES_MAX) / 2;
        let index_bytes = conversion.index_bytes.unwrap_or(default_index_bytes(disk.size_bytes()));
        let how = (index_bytes.min(most), args.reduce_redundancy);
        let osd = carry_out(context, &folder, disk, conversion, how, Some(&mut turn))?.osd;
        eprintln!("osd.{osd} on {} is encrypted", disk.device.display());
        done.push(format!("osd.{osd}"));
        anyhow::Ok(())
    };
    if let Some(begun) = load(&folder.0.join(STATE_FILE))? {
        ensure!(begun.encrypts, "finish `nacre device convert {}` first", begun.device.display());
        convert(&find_disk(&folder, &begun)?, &begun)?;
    }
    let disks = plain_disks(&folder)?;
    encryption::check(&disks, IndexPlace::Disk(None))?;
    for disk in disks {
        convert(&disk, &Conversion { encrypts: true, ..prepare(context, &folder, &disk)? })?;
    }
    output::print(context.format, &json!({"encrypted": done}), |_| {
        "All OSDs of this host are encrypted. `nacre status` shows whether data is still being \
         copied back. Check that you have saved the recovery key."
            .into()
    });
    Ok(())
}

/// Devices can have other names after a power cut.
fn find_disk(folder: &Folder, begun: &Conversion) -> Result<Disk> {
    let unlocked = Encrypted::unlocked(&begun.new_uuid).map(|disk| disk.path());
    let same = || Some(begun.device.clone()).filter(|path| begun.is_on(path) == Some(true));
    let wanted = begun.clone();
    let renamed = || search_free(None, move |path| wanted.is_on(path) == Some(true)).pop();
    let device = unlocked.or_else(same).or_else(renamed).with_context(|| {
        format!(
            "the conversion of osd.{} is not finished, and its disk is absent. If that has failed, remove {}",
            begun.osd,
            folder.0.join(STATE_FILE).display()
        )
    })?;
    Ok(Disk { device, holds: None })
}

fn plain_disks(folder: &Folder) -> Result<Vec<Disk>> {
    let mut osds = daemons(folder)?;
    osds.retain(|daemon| matches!(daemon, DaemonName::Osd(_)));
    ensure!(!osds.is_empty(), "no OSD has its directory in {}", folder.0.display());
    let mut disks = Vec::new();
    for osd in osds {
        let dir = folder.dir(&osd);
        if !credential_file(&dir).exists()
            && Encrypted::unlocked(&osd_identity(&dir)?.uuid).is_none()
        {
            ensure!(
                services::is_running(folder, &osd),
                "{osd} is not running: start it, or eject it"
            );
            disks.push(Disk { device: dir.join("data").canonicalize()?, holds: None });
        }
    }
    Ok(disks)
}

/// Waits until no other host converts or restarts, and the last OSD has its data back. PGs may not
/// become clean before an interrupted conversion ends, so that does not wait for them.
fn wait_for_turn(context: &Context, folder: &Folder, turn: &mut Turn<'_>) -> Result<()> {
    let mut reported = String::new();
    let is_clean = || {
        let is_resumed = folder.0.join(STATE_FILE).exists();
        anyhow::Ok(
            is_resumed || pg::list(context, None)?.iter().all(|pg| pg.is("clean") && is_sound(pg)),
        )
    };
    loop {
        let obstacle = match is_clean()? {
            true => turn.take()?.map(|other| format!("the machine of {other}")),
            false => Some("all PGs to be clean".into()),
        };
        let Some(obstacle) = obstacle else { return Ok(()) };
        if obstacle != reported {
            eprintln!("waiting for {obstacle}");
            reported = obstacle;
        }
        std::thread::sleep(POLL_PERIOD * 2);
    }
}
