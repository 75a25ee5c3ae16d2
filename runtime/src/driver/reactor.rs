//! What the drivers of daemons share: how they end, and how they report rejected peers.

pub use nacre_net::reactor::block_on;
pub(super) use nacre_net::reactor::{Alarm, log};
use nacre_wire::Address;

/// Turns that find work before other tasks of the thread (the messenger's among them) get theirs.
pub(super) const TURNS_IN_A_ROW_MAX: u32 = 8;

/// How a driver has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ended {
    pub reason: String,
    /// Not in order: the process should exit with an error.
    pub failed: bool,
}

impl Ended {
    pub(super) fn failed(reason: String) -> Ended {
        Ended { reason, failed: true }
    }
}

/// Says once that somebody of the cluster and this daemon do not accept each other: a wrong clock,
/// a certificate that has run out. It goes on for as long as nobody mends it, and nothing else
/// would tell.
#[derive(Default)]
pub(super) struct Rejections {
    told: Option<String>,
}

impl Rejections {
    pub(super) fn note(&mut self, address: &Address, reason: &str) {
        let who = match address {
            Address::AnyMon => "the monitors".to_string(),
            Address::Mon { name, .. } => format!("mon.{name}"),
            Address::Mds { name, .. } => format!("mds.{name}"),
            Address::Osd { id, .. } => id.to_string(),
            Address::Session(session) => session.to_string(),
        };
        let text = format!("{who} and this daemon do not accept each other: {reason}");
        if self.told.as_ref() != Some(&text) {
            tracing::error!("{text}");
            self.told = Some(text);
        }
    }
}
