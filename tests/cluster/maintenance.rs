//! What happens to a cluster over the years, and what the manual and the messages say to do.

mod background;
mod certificates;
mod compression;
mod credentials;
mod disks;
mod health;
pub mod interrupted;
mod machines;
mod messages;
mod monitors;
mod osd_commands;
mod plans;
mod pools;
mod progress;
mod recovery;
mod tuning;

const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);
