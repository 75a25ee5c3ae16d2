//! How commands open images, and what they say of themselves to whoever finds an image in use.

use nacre_client::OpenOptions;
use nacre_net::client::process;
use nacre_types::wording;
use std::time::Duration;

/// How long a command waits for whoever has the image open: one that ends in order is gone in a
/// moment.
const OWNER_WAIT: Duration = Duration::from_secs(5);

/// To change an image beside others: for what they follow, which are snapshots and growing.
pub fn beside_others(command: &str) -> OpenOptions {
    beside_others_on(command, &nacre_net::host::host_name())
}

fn beside_others_on(command: &str, machine: &str) -> OpenOptions {
    let place = wording::place(&format!("nacre {command}"), machine, std::process::id());
    OpenOptions {
        place,
        process: process::current(),
        is_over: Some(process::is_over),
        ..OpenOptions::default()
    }
}

/// The machine in what an opening says of itself.
pub fn machine(place: &str) -> Option<&str> {
    wording::machine_of_place(place)
}

/// To change data, as the only owner.
pub fn to_write(command: &str) -> OpenOptions {
    to_write_on(command, &nacre_net::host::host_name())
}

/// The same, for a machine that others know by another name than its own.
pub fn to_write_on(command: &str, machine: &str) -> OpenOptions {
    let OpenOptions { place, process, is_over, .. } = beside_others_on(command, machine);
    OpenOptions { wait: OWNER_WAIT, place, process, is_over, ..OpenOptions::exclusive() }
}

pub fn to_read(command: &str) -> OpenOptions {
    OpenOptions { read_only: true, ..beside_others(command) }
}
