//! What an OSD's daemon does around the boot: it stops an outdated copy of a disk, completes a move
//! to another host, and reports settings that the CRUSH map overrides.

use super::Lineage;
use super::admission::REPORT_FILE;
use crate::cpu_wait::CpuWait;
use bytes::Bytes;
use nacre_crush::Location;
use nacre_osd::{Osd, OsdEffect};
use nacre_runtime::driver::{replace_binary_file, replace_file};
use nacre_runtime::kv::RocksKv;
use nacre_store::Store;
use nacre_types::{Feature, Instant, Outbox};
use nacre_wire::messages::HostState;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;

/// Exists from the move of a disk until its OSD has booted on the new host.
const MOVED_FILE: &str = "moved";

/// Has the OSD in `dir` move to its host's CRUSH bucket at its next boot.
pub fn mark_moved(dir: &Path) -> anyhow::Result<()> {
    Ok(replace_file(&dir.join(MOVED_FILE), "")?)
}

/// The location to boot with. Without one, an OSD stays where it is in the CRUSH map.
pub(super) fn location(dir: &Path, configured: &Location, host: &str) -> Location {
    if !configured.is_empty() || !dir.join(MOVED_FILE).exists() {
        return configured.clone();
    }
    Location::from([("host".into(), host.into()), ("root".into(), "default".into())])
}

pub(super) struct WatchBoot {
    pub osd: Osd<Store<RocksKv>>,
    dir: PathBuf,
    /// Only whole disks have one: release 0.1.0 would not keep it current.
    lineage: Option<Lineage>,
    /// The OSD's instance after the last step.
    instance: u64,
    cpu_wait: CpuWait,
    vm_generations: Option<Receiver<Bytes>>,
    was_up: bool,
    is_outdated: bool,
    is_on_host_record: bool,
}

impl WatchBoot {
    pub fn new(
        osd: Osd<Store<RocksKv>>,
        dir: &Path,
        lineage: Option<Lineage>,
    ) -> std::io::Result<WatchBoot> {
        Ok(WatchBoot {
            instance: osd.config().instance,
            osd,
            dir: dir.into(),
            lineage,
            cpu_wait: CpuWait::default(),
            vm_generations: crate::generation::watch()?,
            was_up: false,
            is_outdated: false,
            is_on_host_record: false,
        })
    }

    pub fn set_host_state(&mut self, host: HostState) {
        self.osd.set_host_state(host);
    }

    fn check_lineage(&self) -> anyhow::Result<()> {
        let config = self.osd.config();
        let own = self.osd.map().osd(config.id).filter(|own| own.uuid == config.uuid);
        let (Some(lineage), Some(own)) = (&self.lineage, own) else { return Ok(()) };
        lineage.check(own.up_from().0, own.instance, &own.host, &own.address)
    }

    fn booted(&mut self) {
        let config = self.osd.config();
        if let (Some(lineage), Some(own)) = (&mut self.lineage, self.osd.map().osd(config.id))
            && let Err(error) = lineage.record_boot(own.up_from().0, config.instance)
        {
            tracing::warn!("cannot record this boot: {error}");
        }
        // If this fails or is lost, the next boot asks for the same place again.
        let _ = std::fs::remove_file(self.dir.join(MOVED_FILE));
        self.report_overridden_settings();
    }

    fn record_for_restores(&self) -> anyhow::Result<()> {
        replace_binary_file(&self.dir.join(REPORT_FILE), &self.osd.encoded_report())?;
        let config = self.osd.config();
        self.lineage.iter().try_for_each(|it| it.record_on_host(&config.host, &config.address))
    }

    fn report_overridden_settings(&self) {
        let (config, crush) = (self.osd.config(), self.osd.map().crush());
        let (id, host, class) = (config.id, &config.host, &config.device_class);
        let parents = crush.parents(id.0 as i32);
        if let Some(parent) = parents.first()
            && config.location.is_empty()
            && parents.iter().all(|parent| parent.name != *host)
        {
            tracing::warn!(
                "settings.toml has host '{host}', but {id} stays under '{}' in the CRUSH map: the \
                 setting places only a new OSD. To move it, run `nacre crush move {id} host={host}`",
                parent.name
            );
        }
        let known = crush.device(id.0).and_then(|device| device.class.as_ref());
        if let Some(known) = known.filter(|known| *known != class) {
            tracing::info!(
                "settings.toml has device_class '{class}', but {id} keeps the class '{known}' in \
                 the CRUSH map: the setting applies only to a new OSD. To change the class, run \
                 `nacre crush set-device-class {class} {id}`"
            );
        }
    }

    /// Returns whether the OSD may take a step.
    pub fn before_step(&mut self, now: Instant) -> bool {
        if self.cpu_wait.was_short(now) {
            self.osd.note_cpu_shortage(now);
        }
        if let Some(id) = self.vm_generations.as_ref().and_then(|ids| ids.try_recv().ok()) {
            self.osd.set_vm_generation(id);
        }
        !self.is_outdated
    }

    pub fn after_step(&mut self, out: &mut Outbox<OsdEffect>) {
        if std::mem::replace(&mut self.instance, self.osd.config().instance) != self.instance
            && let Some(lineage) = &mut self.lineage
            && let Err(error) = lineage.record_start(self.osd.config().instance)
        {
            tracing::warn!("cannot record this start: {error}");
        }
        let is_up = self.osd.is_up();
        if is_up && !self.was_up {
            self.booted();
        } else if !is_up && let Err(error) = self.check_lineage() {
            // The request to boot is among these effects, and would take the other copy down.
            out.take();
            out.push(OsdEffect::Stopped { reason: error.to_string(), failed: true });
            self.is_outdated = true;
        }
        if is_up && !self.is_on_host_record && self.osd.map().has(Feature::RestoredStores) {
            self.is_on_host_record = true;
            if let Err(error) = self.record_for_restores() {
                tracing::warn!("cannot record this boot: {error}");
            }
        }
        self.was_up = is_up;
    }
}
