//! A monitor's check that daemons accept new connections.
//!
//! A stateful firewall lets heartbeats pass on old connections while it drops new clients. So each
//! round connects from a new source port.

use futures_util::{StreamExt as _, stream};
use nacre_mon::{Embedded as _, Mon, TcpOnly};
use nacre_runtime::messenger::{Messenger, MessengerConfig};
use nacre_runtime::tls::Credentials;
use nacre_types::EntityName;
use nacre_wire::messages::HostState;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(5);
/// A daemon that has answered is probed in one of this many rounds.
const ROUNDS_BETWEEN: usize = 6;
/// A busy daemon can miss a handshake. One that misses this many in a row is reported.
const FAILURES_MAX: u32 = 4;
const AT_ONCE: usize = 16;
const REPORTED_MAX: usize = 50;

type Target = (EntityName, String);

/// Each daemon that is supposed to run, with the probes that it has failed in a row.
#[derive(Clone, Default)]
pub struct Probes(Rc<RefCell<BTreeMap<Target, Failures>>>);

#[derive(Clone, Copy, Default)]
struct Failures {
    udp: u32,
    /// Those in which TCP failed too.
    both: u32,
}

impl Probes {
    /// Takes the daemons from the monitor's maps.
    pub fn follow(&self, mon: &Mon) {
        let mons = mon.monitors().into_iter().filter(|(name, _)| name != mon.name());
        let mons = mons.map(|(name, address)| (EntityName::Mon(name), address));
        let osds = mon.osdmap().osds().filter(|(_, info)| info.up);
        let osds = osds.map(|(id, info)| (EntityName::Osd(id), info.address.clone()));
        let servers = mon.fsmap().servers.iter();
        let servers =
            servers.map(|(name, info)| (EntityName::Mds(name.clone()), info.address.clone()));
        let mut known = self.0.take();
        let all = mons.chain(osds).chain(servers);
        self.0.replace(
            all.map(|one| known.remove_entry(&one).unwrap_or((one, Failures::default()))).collect(),
        );
    }

    /// Replaces what `host` says of daemons that cannot be reached, or only over TCP.
    pub fn report(&self, host: &mut HostState) {
        let all = self.0.borrow();
        let mut failed = Vec::from_iter(all.iter().filter(|(_, it)| it.udp >= FAILURES_MAX));
        failed.sort_by_key(|(_, failures)| std::cmp::Reverse(failures.both));

        host.unreachable.clear();
        let mut tcp_only = TcpOnly::default();
        for ((daemon, address), failures) in failed.into_iter().take(REPORTED_MAX) {
            let has_tcp = failures.both < FAILURES_MAX;
            let list = if has_tcp { &mut tcp_only.0 } else { &mut host.unreachable };
            list.insert(daemon.to_string(), address.clone());
        }
        tcp_only.embed(host);
    }

    pub async fn run(self, credentials: Credentials) {
        for round in (0..ROUNDS_BETWEEN).cycle() {
            tokio::time::sleep(PERIOD).await;
            let due: Vec<Target> = {
                let all = self.0.borrow();
                let is_due =
                    |at: usize, failures: u32| failures > 0 || at % ROUNDS_BETWEEN == round;
                let due =
                    all.iter().enumerate().filter(|(at, (_, failures))| is_due(*at, failures.udp));
                due.map(|(_, (target, _))| target.clone()).collect()
            };
            if !due.is_empty()
                && let Ok(messenger) =
                    Messenger::bind(MessengerConfig::new(credentials.clone(), None))
            {
                stream::iter(&due)
                    .for_each_concurrent(AT_ONCE, |one| self.probe(&messenger, one))
                    .await;
                messenger.shutdown().await;
            }
        }
    }

    async fn probe(&self, messenger: &Messenger, target: &Target) {
        let has_answered = messenger.probe(&target.0, &target.1).await;
        let has_udp = has_answered && !messenger.is_tunneled(&target.1).await;
        let count = |works, count: u32| if works { 0 } else { count.saturating_add(1) };
        if let Some(failures) = self.0.borrow_mut().get_mut(target) {
            *failures = Failures {
                udp: count(has_udp, failures.udp),
                both: count(has_answered, failures.both),
            };
        }
    }
}
