//! What the monitors know of the releases that run: their own, and those of their peers.
//!
//! Each monitor sees only its own connections, and reports them to the others in its hello.

use nacre_maps::MonMap;
use nacre_types::{EntityName, Feature, Instant, Level};
use nacre_wire::messages::{HostState, MonHello, PeerRelease};
use std::collections::BTreeMap;
use std::time::Duration;

/// Peers that one monitor reports. Daemons come first, then the clients of the lowest levels.
pub(crate) const PEERS_MAX: usize = 1_500;
pub(crate) const VERSION_BYTES_MAX: usize = 32;
/// For this long, a monitor's report and a refusal of a daemon count.
pub(crate) const VALID_FOR: Duration = Duration::from_secs(5);
/// A client whose monitor has restarted finds that out and subscribes again within this time.
pub(crate) const RECONNECT_TIME: Duration = Duration::from_secs(30);
/// The one release that does not say its version.
const FIRST_VERSION: &str = "0.1.0";

/// What one monitor has said of itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct MonRelease {
    pub version: String,
    /// The highest level that it knows.
    pub level: Level,
    /// The level that is durable in its store: no older release opens that.
    pub store_level: Level,
    /// It has run for [`RECONNECT_TIME`].
    pub is_settled: bool,
    pub has_lost_log: bool,
    pub host: Option<HostState>,
}

/// A view of the whole cluster, for commands.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// By Raft ID, the monitors that were heard lately.
    pub mons: BTreeMap<u64, MonRelease>,
    pub peers: Vec<PeerRelease>,
}

impl Census {
    /// What an instance of a metadata server runs. One of the first level names no instance.
    pub fn mds(&self, name: &str, instance: u64) -> Option<&PeerRelease> {
        let entity = EntityName::Mds(name.into()).to_string();
        let find = |instance: u64| {
            let mut connected = self.peers.iter().filter(|peer| !peer.is_refused);
            connected.find(|peer| peer.entity == entity && peer.instance == instance)
        };
        find(instance).or_else(|| find(0))
    }

    pub fn clients(&self) -> impl Iterator<Item = &PeerRelease> {
        self.peers.iter().filter(|peer| peer.entity.starts_with("client."))
    }
}

/// The version to show for a process that said `version`.
pub(crate) fn shown_version(version: &str, level: Level) -> String {
    let is_first = version.is_empty() && !level.has(Feature::Levels);
    nacre_admin::text::printable(if is_first { FIRST_VERSION } else { version }, VERSION_BYTES_MAX)
}

#[derive(Default)]
struct Heard {
    release: MonRelease,
    peers: Vec<PeerRelease>,
    at: Instant,
}

/// What this monitor has heard.
#[derive(Default)]
pub(crate) struct Reports {
    mons: BTreeMap<u64, Heard>,
    /// Daemons that this monitor has refused for their level.
    refused: BTreeMap<EntityName, (Level, Instant)>,
}

impl Reports {
    /// Notes a packet of another monitor, which says `store_level` if it is of a kind that does.
    pub fn heard(&mut self, now: Instant, raft_id: u64, level: Level, store_level: Level) {
        let heard = self.mons.entry(raft_id).or_default();
        if heard.release.level != level {
            *heard = Heard::default();
        }
        heard.at = now;
        heard.release.level = level;
        heard.release.store_level = heard.release.store_level.max(store_level).min(level);
    }

    /// Notes the rest of a hello, after [`heard`](Self::heard).
    pub fn greeted(&mut self, raft_id: u64, hello: MonHello) {
        let MonHello { version, mut peers, is_settled, has_lost_log, host, .. } = hello;
        peers.truncate(PEERS_MAX);
        let heard = self.mons.entry(raft_id).or_default();
        (heard.release.version, heard.release.is_settled, heard.peers) =
            (version, is_settled, peers);
        (heard.release.has_lost_log, heard.release.host) = (has_lost_log, host);
    }

    pub fn has_heard_after(&self, raft_id: u64, after: Instant) -> bool {
        self.mons.get(&raft_id).is_some_and(|heard| heard.at > after)
    }

    pub fn store_level(&self, raft_id: u64) -> Level {
        self.mons.get(&raft_id).map_or(Level::FIRST, |heard| heard.release.store_level)
    }

    /// Notes a refusal of a daemon that the authmap has.
    pub fn refused(&mut self, now: Instant, daemon: &EntityName, level: Level) {
        self.refused.insert(daemon.clone(), (level, now));
    }

    /// Forgets what is outdated, and returns the daemons that were refused lately.
    pub fn expire(&mut self, now: Instant, monmap: &MonMap) -> Vec<PeerRelease> {
        self.mons.retain(|&raft_id, _| monmap.name_of(raft_id).is_some());
        self.refused.retain(|_, (_, at)| now.since(*at) < VALID_FOR);
        let peer = |(entity, (level, _)): (&EntityName, &(Level, Instant))| PeerRelease {
            entity: entity.to_string(),
            level: level.get(),
            is_refused: true,
            ..PeerRelease::default()
        };
        self.refused.iter().map(peer).collect()
    }

    /// Combines the other monitors' reports with this one's own.
    pub fn census(&self, now: Instant, own: (u64, MonRelease), peers: &[PeerRelease]) -> Census {
        let mut census = Census { mons: BTreeMap::from([own]), peers: peers.to_vec() };
        for (&raft_id, heard) in self.mons.iter().filter(|(_, one)| now.since(one.at) < VALID_FOR) {
            census.mons.insert(raft_id, heard.release.clone());
            census.peers.extend_from_slice(&heard.peers);
        }
        census.peers.sort();
        census.peers.dedup();
        census
    }
}
