//! Monitors that get new addresses.
//!
//! A monitor that starts at another address than the monmap's dials the others where its own
//! configuration says, and names its address in every hello. That is enough for a quorum, whose
//! leader then writes the new addresses into the monmap.

use super::Mon;
use nacre_types::Instant;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Addresses that take precedence over the monmap's.
#[derive(Default)]
pub(super) struct Addresses {
    /// By name, until the stored log has been applied.
    configured: Option<BTreeMap<String, String>>,
    /// By Raft ID: where this monitor's configuration expects the others, until they have spoken.
    expected: BTreeMap<u64, String>,
    /// By Raft ID: what each monitor, this one included, says of itself.
    claimed: BTreeMap<u64, String>,
}

impl Mon {
    /// Sets the addresses, by name, that the monitor's configuration lists. Its own must be the one
    /// that it listens on. Call it before the first step.
    pub fn configure_addresses(&mut self, addresses: BTreeMap<String, String>) {
        self.addresses.configured = Some(addresses);
    }

    /// Every monitor's name, and the address at which this one dials it.
    pub fn monitors(&self) -> Vec<(String, String)> {
        let names = self.service.monmap.mons.keys();
        names.filter_map(|name| Some((name.clone(), self.address_of(name)?.into()))).collect()
    }

    pub(super) fn address_of(&self, name: &str) -> Option<&str> {
        let info = self.service.monmap.mons.get(name)?;
        let Addresses { expected, claimed, .. } = &self.addresses;
        Some(claimed.get(&info.raft_id).or(expected.get(&info.raft_id)).unwrap_or(&info.address))
    }

    /// For a hello; empty if this monitor's configuration names no address.
    pub(super) fn claimed_address(&self) -> String {
        self.addresses.claimed.get(&self.quorum.id()).cloned().unwrap_or_default()
    }

    pub(super) fn note_address(&mut self, raft_id: u64, address: &str) {
        let is_usable = |address: SocketAddr| address.port() != 0 && !address.ip().is_unspecified();
        self.addresses.expected.remove(&raft_id);
        if address.parse().is_ok_and(is_usable) {
            self.addresses.claimed.insert(raft_id, address.into());
        } else {
            self.addresses.claimed.remove(&raft_id);
        }
    }

    /// Compares the configuration with the monmap, once.
    pub(super) fn adopt_configured_addresses(&mut self) {
        let Some(configured) = self.addresses.configured.take() else { return };
        let Some(own) = configured.get(&self.config.name) else { return };
        let mons = &self.service.monmap.mons;
        // Otherwise the configuration may just be older than the monmap.
        if mons.get(&self.config.name).is_some_and(|info| info.address != *own) {
            let entry = |(name, address): (&String, &String)| {
                Some((mons.get(name)?.raft_id, address.clone()))
            };
            self.addresses.expected = configured.iter().filter_map(entry).collect();
        }
        self.note_address(self.quorum.id(), own);
    }

    /// Forgets removed monitors. The leader proposes the addresses that the monmap lacks.
    pub(super) fn record_addresses(&mut self, now: Instant) {
        let monmap = &self.service.monmap;
        self.addresses.claimed.retain(|&raft_id, _| monmap.name_of(raft_id).is_some());
        let Some(leader) = &mut self.leader else { return };
        for info in monmap.mons.values() {
            let claimed = self.addresses.claimed.get(&info.raft_id);
            if let Some(address) = claimed.filter(|address| **address != info.address) {
                leader.move_monitor(now, info.raft_id, address);
            }
        }
    }
}
