//! How a report gets from a dying process to the monitors.
//!
//! ```text
//!  panic, fatal signal ------- recorder --+
//!                                         +--> spool: D/crash/ID.json --submit--> monitors
//!  OOM killer, watchdog ------ systemd ---+
//! ```

pub mod recorder;
pub mod signals;
pub mod spool;
pub mod submit;
