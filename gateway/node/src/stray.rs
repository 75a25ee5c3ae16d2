//! Removes loop devices that no record names.
//!
//! `losetup` outlives a killed daemon, and can create its device after the next daemon has looked
//! for one. That device would keep the volume's file mounted forever.

use crate::kernel::BlockDevice;
use nacre_fuse::unmount_file;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_PERIOD: Duration = Duration::from_millis(20);

/// Unmounts the file of a volume that is not attached. A device that is in use is left alone.
pub(crate) async fn release_file(file: &Path) -> io::Result<()> {
    let deadline: Instant = Instant::now() + TIMEOUT;
    loop {
        match unmount_file(file) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy && Instant::now() < deadline => {}
            result => return result,
        }
        if let Some(device) = BlockDevice::find(file)?
            && let Err(refusal) = device.detach().await
        {
            tracing::warn!("cannot remove a stray device: {refusal}");
        }
        sleep(POLL_PERIOD).await;
    }
}
