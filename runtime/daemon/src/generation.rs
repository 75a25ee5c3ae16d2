//! Reads the VM generation ID of a guest of QEMU. Linux shows that of no other hypervisor.

use bytes::Bytes;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The firmware's copy comes from the running QEMU, so it is also right after a restore with memory.
const FILE: &str = "/sys/firmware/qemu_fw_cfg/by_name/etc/vmgenid_guid/raw";
const ID_OFFSET: u64 = 40;
const PERIOD: Duration = Duration::from_millis(250);

fn read(file: &File) -> std::io::Result<Bytes> {
    let mut id: [u8; 16] = [0; 16];
    file.read_exact_at(&mut id, ID_OFFSET)?;
    Ok(Bytes::copy_from_slice(&id))
}

/// The present ID at once, and then each new one. `None` if the machine has none.
pub(super) fn watch() -> std::io::Result<Option<Receiver<Bytes>>> {
    let (mut last, file) = match File::open(FILE).and_then(|file| Ok((read(&file)?, file))) {
        Ok(found) => found,
        Err(error) => {
            tracing::info!(
                "this machine shows no VM generation ID ({FILE}: {error}), so only its peers can \
                 notice a restore from a snapshot"
            );
            return Ok(None);
        }
    };

    let (sender, ids) = channel();
    let mut sent = sender.send(last.clone());
    std::thread::Builder::new().name("vm-generation".into()).spawn(move || {
        while sent.is_ok() {
            std::thread::sleep(PERIOD);
            if let Some(id) = read(&file).ok().filter(|id| *id != last) {
                last = id;
                sent = sender.send(last.clone());
            }
        }
    })?;
    Ok(Some(ids))
}
