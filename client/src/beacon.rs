//! A metadata server's ties to the monitors: it shows twice a second that it is there, and learns
//! which file systems it has to serve.

use crate::{Cluster, ErrorCode, Result};
use nacre_admin::fs::Beacon;
use nacre_types::{EntityName, Epoch, Instant};
use nacre_wire::messages::{ClusterLog, LogLine};
use std::cell::Cell;
use std::time::Duration;

const EVERY: Duration = Duration::from_millis(500);
/// A beacon that is not answered by then is followed by the next.
const PATIENCE: Duration = Duration::from_secs(1);

/// A file system that this run of a server has to serve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Duty {
    pub fs: u32,
    /// How many servers it has had with this one: no other run of a server has that number.
    pub run: u64,
    /// Osdmap epoch from which on those before it are shut out.
    pub fenced_in: Epoch,
    /// By the clock of the [`Cluster`]'s driver.
    pub last_answered_beacon_sent_at: Instant,
}

impl Duty {
    /// The monitors give a file system to another server when they have not heard of its own for 3
    /// s. A server that was not answered for this long may promise nothing and answer nobody, until
    /// it is answered again.
    pub const HOLDS: Duration = Duration::from_secs(2);

    /// Whether the server may still speak at `now`: an answered beacon was sent within `HOLDS`.
    pub fn holds(&self, now: Instant) -> bool {
        now.since(self.last_answered_beacon_sent_at) < Duty::HOLDS
    }
}

/// One run of a server, as the monitors hear of it. The run's number is that of the client
/// `cluster`; a later run must have a higher one.
pub struct Beacons {
    cluster: Cluster,
    address: String,
    host: String,
    next: Cell<Instant>,
    answered: Cell<Option<Instant>>,
}

impl Beacons {
    /// `address`: `ip:port` that clients reach the server by; `host`: the machine it runs on.
    pub fn new(cluster: Cluster, address: &str, host: &str) -> Beacons {
        let (next, answered) = (Cell::new(Instant::ZERO), Cell::new(None));
        Beacons { cluster, address: address.into(), host: host.into(), next, answered }
    }

    /// Sends the next beacon when it is due, and waits for the answer. [`ErrorCode::Fenced`] says
    /// that this run is over for good. After any other error the next beacon may be answered.
    pub async fn beat(&self) -> Result<()> {
        // Also for no time at all: what the cluster takes for now is when its driver last stepped
        // it.
        self.cluster.sleep(self.next.get().since(self.cluster.now())).await;
        let sent_at = self.cluster.now();
        self.next.set(sent_at + EVERY);
        let result = self.say(false).await;
        match &result {
            Ok(()) => self.answered.set(Some(sent_at)),
            // Its monitor may be gone: to notice that by the silence of the connection takes longer
            // than a server has.
            Err(error) if error.code == ErrorCode::TimedOut => {
                let heard = self.cluster.monitor_contact().heard;
                if heard.is_none_or(|ago| ago >= PATIENCE) {
                    self.cluster.leave_monitor();
                }
            }
            Err(_) => {}
        }
        result
    }

    /// Says that this run stops and has given everything back. Others take over at once.
    pub async fn farewell(&self) -> Result<()> {
        self.say(true).await
    }

    /// Sends lines to the cluster log. The monitors do not acknowledge them, and lose them while
    /// they have no leader.
    pub fn send_log(&self, lines: Vec<LogLine>) {
        self.cluster.send_to_monitor(ClusterLog { lines }.into());
    }

    async fn say(&self, stopping: bool) -> Result<()> {
        let (address, host) = (self.address.clone(), self.host.clone());
        let instance = self.cluster.client_id().number;
        let beacon = Beacon { instance, address, host, stopping };
        self.cluster.ask_within(&beacon, PATIENCE).await
    }

    /// What this run has to serve by the fsmap that is here: nothing before a beacon was answered.
    /// Whoever wants to hear of changes awaits [`Cluster::fsmap_after`].
    pub fn duties(&self) -> Vec<Duty> {
        let (Some(map), Some(answered), EntityName::Mds(name)) =
            (self.cluster.current_fsmap(), self.answered.get(), self.cluster.entity())
        else {
            return Vec::new();
        };
        let served = map.served_by(&name, self.cluster.client_id().number);
        let duty = |(id, fs): (u32, &nacre_maps::FileSystem)| Duty {
            fs: id,
            run: fs.run,
            fenced_in: fs.fenced_in,
            last_answered_beacon_sent_at: answered,
        };
        served.map(duty).collect()
    }

    /// Where another run of this server is at work, if the monitors say so.
    pub fn successor(&self) -> Option<String> {
        let EntityName::Mds(name) = self.cluster.entity() else { return None };
        let map = self.cluster.current_fsmap()?;
        let info = map.servers.get(&name)?;
        (info.instance != self.cluster.client_id().number).then(|| info.address.clone())
    }
}
