//! Keeps a monitor's messenger, certificate and recovery key in step with its maps.

use crate::probes::Probes;
use crate::seal_watch::SealWatch;
use nacre_daemon::recovery_files::save_key;
use nacre_daemon::wrappers::{WatchHost, millis};
use nacre_maps::Access;
use nacre_mon::{Embedded as _, Mon, MonEffect, MonEvent, RecoveryKey, Seal};
use nacre_runtime::messenger::Messenger;
use nacre_runtime::tls::{ClusterCa, MonAddress};
use nacre_types::{EntityName, Epoch, Instant, Machine, Outbox};
use nacre_wire::ErrorCode;
use nacre_wire::messages::CommandReply;
use std::path::Path;
use std::time::Duration;

/// How often a monitor looks after certificates, probes and its recovery key.
const UPKEEP_PERIOD: Duration = Duration::from_secs(2);

/// Passes everything through to a monitor, and tells its messenger the maps that it has applied.
pub struct ShareMaps<'a> {
    mon: WatchHost<Mon>,
    messenger: &'a Messenger,
    /// Where to keep the recovery key, unless the monitor is sealed.
    key_dir: Option<&'a Path>,
    saved_key: Option<RecoveryKey>,
    seal: Option<SealWatch>,
    /// The monmap's epoch, which changes with the CAs.
    monmap_epoch: Epoch,
    next_upkeep: Instant,
    pub probes: Probes,
}

impl<'a> ShareMaps<'a> {
    pub fn new(
        mon: WatchHost<Mon>,
        messenger: &'a Messenger,
        dir: &'a Path,
    ) -> std::io::Result<ShareMaps<'a>> {
        let seal = SealWatch::start(dir)?;
        let mut shared = ShareMaps {
            mon,
            messenger,
            key_dir: seal.is_none().then_some(dir),
            saved_key: None,
            seal,
            monmap_epoch: Epoch::ZERO,
            next_upkeep: Instant::ZERO,
            probes: Probes::default(),
        };
        // Its very first report must say that it is sealed.
        shared.report_unreachable();
        Ok(shared)
    }

    fn report_unreachable(&mut self) {
        self.probes.report(&mut self.mon.seen);
        if let Some(seal) = &self.seal {
            Seal { failure: seal.failure() }.embed(&mut self.mon.seen);
        }
    }

    pub fn mon(&self) -> &Mon {
        &self.mon.machine
    }

    /// Lists the certificates of this monitor and its peers.
    pub fn certificates(&self, asker: &EntityName) -> CommandReply {
        let caps = self.mon().authmap().caps(asker, "mon");
        if !caps.is_some_and(|caps| caps.allow_anywhere(Access::ALL)) {
            let message = format!("{asker} may not list certificates: that needs mon 'allow *'");
            return CommandReply {
                code: ErrorCode::NotPermitted as i32,
                message,
                ..Default::default()
            };
        }
        let json = serde_json::json!(self.messenger.certificates()).to_string();
        CommandReply { json, ..CommandReply::default() }
    }

    fn upkeep(&mut self) {
        let peers = self.messenger.expiring_peers().into_iter();
        self.probes.follow(&self.mon.machine);
        self.report_unreachable();
        self.mon.seen.expiring_peers =
            peers.map(|(peer, end)| (peer.to_string(), millis(end))).collect();
        let Some((certificate, key)) = self.mon.machine.authority() else { return };
        // A full disk shows in health, and the next turn tries again.
        let recovery = RecoveryKey::of(key);
        if self.saved_key.as_ref() != Some(&recovery)
            && self.key_dir.is_some_and(|dir| save_key(dir, &recovery).is_ok())
        {
            self.saved_key = Some(recovery);
        }
        self.messenger.learn_cas(certificate);
        let (entity, auth) = (&self.messenger.credentials().entity, self.mon.machine.authmap());
        self.messenger.renew_certificate(|csr| {
            let number = auth.first_issues.get(entity).copied().unwrap_or(0);
            ClusterCa::from_pem(certificate, key)
                .and_then(|ca| ca.sign_numbered(csr, entity, ca.entity_validity(), number))
                .map_err(|error| error.to_string())
        });
    }
}

impl Machine for ShareMaps<'_> {
    type Event = MonEvent;
    type Effect = MonEffect;

    fn step(&mut self, now: Instant, event: MonEvent, out: &mut Outbox<MonEffect>) {
        let is_tick = matches!(event, MonEvent::Tick { .. });
        self.mon.step(now, event, out);
        self.messenger.learn_authmap(self.mon.machine.authmap());
        if is_tick {
            let monitors = self.mon.machine.monitors().into_iter();
            let monitors: Vec<_> =
                monitors.map(|(name, address)| MonAddress { name, address }).collect();
            self.messenger.learn_monitors(&monitors);
        }
        let epoch = self.mon.machine.monmap().epoch;
        if std::mem::replace(&mut self.monmap_epoch, epoch) != epoch || now >= self.next_upkeep {
            self.next_upkeep = now + UPKEEP_PERIOD;
            self.upkeep();
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.mon.next_deadline()
    }

    fn check(&self) {
        self.mon.check();
    }
}
