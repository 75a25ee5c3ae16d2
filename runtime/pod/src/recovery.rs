//! Rebuilds a monitor from the OSDs' copies of the monitors' state.
//!
//! An OSD's pod offers its copy only while its Secret has the recovery key. The copy is encrypted
//! with that key, so the connection needs no authentication.

use super::environment::{REFRESH_PERIOD, Volumes};
use anyhow::{Context as _, ensure};
use nacre_daemon::recovery_files::COPY_FILE;
use nacre_host::force_quorum::{Moved, ask_osds};
use nacre_host::recover;
use nacre_mon::{StateCopy, Survivor, Write};
use nacre_operator::render::{RECOVERY_KEY, Recovery, recovery_port};
use nacre_runtime::clock::Clock;
use nacre_runtime::driver::block_on;
use nacre_runtime::tls::{Credentials, MonAddress};
use nacre_types::OsdId;
use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const COPY_BYTES_MAX: u64 = 256 << 20;

fn copy_address(osd: SocketAddr) -> SocketAddr {
    SocketAddr::new(osd.ip(), recovery_port(osd.port()))
}

/// Offers the copy of the OSD in `dir` from now on, whenever a recovery is under way.
pub fn offer_copy(volumes: &Volumes, dir: &Path, osd: SocketAddr) -> io::Result<()> {
    let (key, copy) = (volumes.secret_dir.join(RECOVERY_KEY), dir.join(COPY_FILE));
    let serve = move || -> io::Result<()> {
        let listener = key.exists().then(|| TcpListener::bind(copy_address(osd))).transpose()?;
        while let Some(listener) = listener.as_ref().filter(|_| key.exists()) {
            listener.set_nonblocking(true)?;
            let Ok((mut stream, _)) = listener.accept() else {
                std::thread::sleep(REFRESH_PERIOD / 10);
                continue;
            };
            stream.set_write_timeout(Some(TIMEOUT))?;
            stream.write_all(&std::fs::read(&copy)?)?;
        }
        Ok(())
    };
    let offer = move || {
        loop {
            if let Err(error) = serve() {
                tracing::warn!("cannot offer the copy of the monitors' state: {error}");
            }
            std::thread::sleep(REFRESH_PERIOD);
        }
    };
    std::thread::Builder::new().name("recovery".into()).spawn(offer).map(drop)
}

fn fetch(osd: SocketAddr) -> io::Result<Vec<u8>> {
    let (stream, mut sealed) =
        (TcpStream::connect_timeout(&copy_address(osd), TIMEOUT)?, Vec::new());
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.take(COPY_BYTES_MAX).read_to_end(&mut sealed).map(|_| sealed)
}

pub fn moved(order: &Recovery) -> Moved {
    order.osds.iter().map(|(&id, address)| (OsdId(id), address.to_string())).collect()
}

/// The credential and the store of a monitor that is the cluster's only one.
pub fn rebuild(
    volumes: &Volumes,
    order: &Recovery,
    name: &str,
    fsid: &str,
) -> anyhow::Result<(Credentials, Vec<Write>)> {
    let keys = nacre_host::encryption::read_keys(&volumes.secret_dir.join(RECOVERY_KEY))?;
    let mut copies = BTreeMap::new();
    for (&id, &address) in &order.osds {
        let sealed = fetch(address).unwrap_or_default();
        let copy = keys.iter().find_map(|key| StateCopy::open(&sealed, key).ok());
        copies.extend(copy.filter(|copy| copy.monmap().fsid == fsid).map(|copy| (OsdId(id), copy)));
    }
    let offering = Vec::from_iter(copies.keys().copied());
    let newest = copies.into_values().max_by_key(StateCopy::version);
    let copy = newest.context("no OSD offers a copy that the recovery key opens")?;
    let monmap = copy.monmap().clone();
    let address = monmap.mons.get(name).with_context(|| format!("the copy has no mon.{name}"))?;
    let mut survivor = Survivor::from_copy(copy, name)?;
    let own = MonAddress { name: name.into(), address: address.address.clone() };
    let own = recover::credentials(&survivor, own)?;
    block_on(recover::refuse_if_one_runs(&monmap, own.clone()))??;
    let silent = ask_osds(&mut survivor, &own, &moved(order))?;
    // Any running OSD may have the newest copy, and with it the last revocations.
    let mut running = survivor.osdmap().osds().filter(|(id, osd)| osd.up && !silent.contains(id));
    if let Some((id, _)) = running.find(|(id, _)| !offering.contains(id)) {
        ensure!(order.destroys_last_copy, "{id} does not offer its copy yet");
    }
    drop(running);
    let names = Vec::from_iter(silent.iter().map(OsdId::to_string)).join(", ");
    ensure!(
        silent.is_empty() || order.destroys_last_copy,
        "these OSDs do not respond: {names}. If they are gone for good, set the annotation to \
         destroy-last-copy: they are removed, and objects can then be missing or have older contents"
    );
    Ok((own, survivor.into_writes(&silent, Clock::start().wall_ms())?))
}
