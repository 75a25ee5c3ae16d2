//! Searches the block devices of a machine, some of which may never answer.
//!
//! A read of a lost iSCSI path blocks. So does a read of a mapped image whose cluster waits for the
//! OSD that is searching.

use super::BlockDevice;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// How long devices get to answer while there is no match. A disk may have to spin up.
const WAIT_FOR_FIRST: Duration = Duration::from_secs(20);
/// How long the others get after a match, to show that they are a copy of it.
const WAIT_FOR_MORE: Duration = Duration::from_secs(2);

/// Searches all devices but those that another device is made of, such as one of several paths to
/// the same disk. Of the devices that may be images, only `named` is searched.
pub fn search_free(
    named: Option<&Path>,
    matches: impl Fn(&Path) -> bool + Send + Sync + 'static,
) -> Vec<PathBuf> {
    let free = BlockDevice::all().into_iter().filter(|device| device.holders().is_empty());
    let named = named.and_then(BlockDevice::at);
    // The kubelet holds each raw block volume by a loop device, which shows the same contents.
    let free = free.filter(|device| {
        !device.attribute("loop/backing_file").is_some_and(|path| path.contains("/volumeDevices/"))
    });
    let free = free.filter(|device| Some(device) == named.as_ref() || !device.may_be_image());
    search(free.map(|device| device.path()), matches)
}

/// The devices for which `matches` holds, sorted. Those that do not answer in time are logged and
/// left out.
fn search(
    devices: impl IntoIterator<Item = PathBuf>,
    matches: impl Fn(&Path) -> bool + Send + Sync + 'static,
) -> Vec<PathBuf> {
    let mut silent: BTreeSet<PathBuf> = devices.into_iter().collect();
    let matches = Arc::new(matches);
    let (sender, answers) = mpsc::channel();
    for device in silent.clone() {
        let (sender, matches) = (sender.clone(), matches.clone());
        std::thread::spawn(move || sender.send((matches(&device), device)));
    }
    drop(sender);
    let mut deadline = Instant::now() + WAIT_FOR_FIRST;
    let mut found = Vec::new();
    while let Ok((is_match, device)) =
        answers.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        silent.remove(&device);
        if is_match {
            deadline = Instant::now() + WAIT_FOR_MORE;
            found.push(device);
        }
    }
    for device in silent {
        tracing::warn!("{} does not answer reads and was not searched", device.display());
    }
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_that_never_answers_does_not_hide_the_others() {
        let found = search(["a", "hung", "other", "z"].map(PathBuf::from), |device| {
            while device == Path::new("hung") {
                std::thread::park();
            }
            device != Path::new("other")
        });
        assert_eq!(found, ["a", "z"].map(PathBuf::from));
    }
}
