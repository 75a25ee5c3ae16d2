//! Messages from other OSDs that wait for index rows.

use crate::pg::fetching::Fetching;
use nacre_types::OsdId;
use nacre_wire::Packet;
use std::collections::VecDeque;

/// The messages in the order of their arrival. The rows of the first are being fetched.
#[derive(Debug, Default)]
pub struct Parked {
    pub packets: VecDeque<(OsdId, Packet)>,
    pub bytes: u64,
    pub fetching: Fetching,
}
