//! Frozen wording: the parts of messages that another process reads.
//!
//! Code decides by error codes, not by text. Released daemons send or store these phrases without a
//! code of their own, so each is a format: senders print it from here, receivers recognize it here,
//! and it never changes. New code adds a typed field to its message, not a phrase.

use std::fmt;

/// A part of a message that tells a receiver what happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Phrase {
    /// A monitor refuses an entity that its authmap lacks.
    UnknownEntity,
    /// A monitor does not know a command.
    UnknownCommand,
    /// An OSD of 0.1.0 takes an unknown command for a PG's, and asks for the PG.
    PgRequired,
    /// A peer closes a connection because of a revoked certificate.
    Revoked,
    /// The monitors keep an OSD down because of its latency.
    SlowDisk,
    /// The monitors refuse an OSD whose ID they do not know, or know with another disk.
    WrongDisk,
    /// Starts an OSD's last line in the cluster log. Its reason follows.
    OsdStops,
    /// Starts the reason of an OSD that was asked to stop.
    StoppedInOrder,
    /// Starts the reason of an OSD that stops because of its store.
    StoreFailed,
    /// Starts [`WaitReason::on`](crate::WaitReason::on) for a client's request. Its ID follows.
    Operation,
    /// The monitors keep an OSD down because of the network. Two hosts follow.
    Link,
    /// Starts [`Needs::Refusal`](crate::Needs::Refusal) for a request that waits for a QoS limit.
    Limit,
}

impl Phrase {
    const fn text(self) -> &'static str {
        match self {
            Phrase::UnknownEntity => "is not known to this cluster",
            Phrase::UnknownCommand => "is no command of the monitors",
            Phrase::PgRequired => "give pgid",
            Phrase::Revoked => "was revoked",
            Phrase::SlowDisk => "its disk is slow",
            Phrase::WrongDisk => "wants to boot",
            Phrase::OsdStops => "stops: ",
            Phrase::StoppedInOrder => "stopped in order",
            Phrase::StoreFailed => "the store has failed",
            Phrase::Operation => "osd_op ",
            Phrase::Link => "the link between",
            Phrase::Limit => "the QoS limit of ",
        }
    }

    /// Whether the message contains this phrase.
    pub fn is_in(self, message: &str) -> bool {
        message.contains(self.text())
    }

    /// The rest of a message that starts with this phrase.
    pub fn strip(self, message: &str) -> Option<&str> {
        message.strip_prefix(self.text())
    }
}

impl fmt::Display for Phrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

const BEFORE_MACHINE: &str = " on ";
const BEFORE_PID: &str = ", process ";

/// How the owner of an image describes itself in the image's lock.
pub fn place(program: &str, machine: &str, pid: u32) -> String {
    format!("{program}{BEFORE_MACHINE}{machine}{BEFORE_PID}{pid}")
}

/// The part of a [`place`] that stays the same when the program restarts.
pub fn place_without_pid(place: &str) -> Option<&str> {
    Some(place.rsplit_once(BEFORE_PID)?.0)
}

/// The machine of a [`place`].
pub fn machine_of_place(place: &str) -> Option<&str> {
    Some(place_without_pid(place)?.rsplit_once(BEFORE_MACHINE)?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrases_are_what_releases_send() {
        for (phrase, released) in [
            (Phrase::UnknownEntity, "is not known to this cluster"),
            (Phrase::UnknownCommand, "is no command of the monitors"),
            (Phrase::PgRequired, "give pgid"),
            (Phrase::Revoked, "was revoked"),
            (Phrase::SlowDisk, "its disk is slow"),
            (Phrase::WrongDisk, "wants to boot"),
            (Phrase::OsdStops, "stops: "),
            (Phrase::StoppedInOrder, "stopped in order"),
            (Phrase::StoreFailed, "the store has failed"),
            (Phrase::Operation, "osd_op "),
            (Phrase::Link, "the link between"),
            (Phrase::Limit, "the QoS limit of "),
        ] {
            assert_eq!(phrase.to_string(), released);
        }
    }

    #[test]
    fn a_place_is_what_releases_store() {
        let stored = "nacre nbd serve on node7, process 812";
        assert_eq!(place("nacre nbd serve", "node7", 812), stored);
        assert_eq!(place_without_pid(stored), Some("nacre nbd serve on node7"));
        assert_eq!((machine_of_place(stored), machine_of_place("a test")), (Some("node7"), None));
    }
}
