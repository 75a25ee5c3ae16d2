//! Starting a monitor: directory, store, messenger, machine, reactor.

use super::web::{self, SharedMon};
use crate::share_maps::ShareMaps;
use anyhow::Context as _;
use nacre_admin::auth::Mon as MonAt;
use nacre_admin::host::{Admitted, Join};
use nacre_daemon::wrappers::{WatchHost, space};
use nacre_daemon::{RENUMBER_HINT, Settings};
use nacre_keys::seal::MonDir;
use nacre_mon::{Mon, MonConfig};
use nacre_process::ready::WatchReady;
use nacre_process::{random_u64, shutdown};
use nacre_runtime::clock::Clock;
use nacre_runtime::driver::{DirLock, MonParts, block_on, connect, run_mon};
use nacre_runtime::join::{JoinAnswer, JoinRequest};
use nacre_runtime::messenger::{BindError, Messenger, MessengerConfig};
use nacre_runtime::private::check_private;
use nacre_runtime::reserve;
use nacre_runtime::tls::{Credentials, MonAddress};
use nacre_types::EntityName;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// How long a machine that joins waits for the monitors.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);
/// With fewer PGs, a plan takes less time than the wait for the tick that collects it.
const BACKGROUND_PGS_MIN: u64 = 2048;

/// Lets a monitor start on a full file system, and work for a while.
const MON_RESERVE_BYTES: u64 = 64 << 20;

/// Runs the monitor in `dir` until it is stopped.
pub fn run(dir: &Path) -> anyhow::Result<()> {
    if dir.join("store").is_dir() {
        reserve::release_if_full(dir);
        reserve::keep(dir.to_owned(), MON_RESERVE_BYTES)?;
    }
    load_and_serve(dir).map_err(|error| match error.downcast_ref() {
        Some(BindError::Socket { .. }) => anyhow::anyhow!("{error}. {RENUMBER_HINT}"),
        _ => error,
    })
}

fn load_and_serve(dir: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        dir.join("keyring.nacre").exists(),
        "{} contains no monitor: create one with 'nacre mon bootstrap'",
        dir.display()
    );
    nacre_daemon::old_directory::make_private(dir);
    check_private(dir)?;
    let settings = Settings::load(dir)?;
    let credentials = Credentials::load_and_follow(&dir.join("keyring.nacre"))?;
    let EntityName::Mon(name) = credentials.entity.clone() else {
        anyhow::bail!(
            "{} contains no monitor: its keyring belongs to {}",
            dir.display(),
            credentials.entity
        );
    };
    let _lock = DirLock::take(dir)?;
    block_on(serve(dir, name, settings, MonDir::open(dir, true)?))?
}

async fn serve(dir: &Path, name: String, settings: Settings, opened: MonDir) -> anyhow::Result<()> {
    let (mut store, credentials) = (opened.store()?, opened.credentials);
    let records = store.scan_all()?;
    let clock = Clock::start();
    let config = MonConfig::new(&name, &credentials.fsid, random_u64());
    let mut machine = Mon::open(config, records, clock.now())
        .with_context(|| format!("mon.{name} in {} cannot start", dir.display()))?;
    machine.plan_in_background(BACKGROUND_PGS_MIN, |job| drop(std::thread::spawn(job)));
    let listed = credentials.monitors.iter().map(|mon| (mon.name.clone(), mon.address.clone()));
    let listed: BTreeMap<String, String> = listed.collect();
    // Only both files together move a monitor: behind NAT it listens on another address.
    if settings.advertised(settings.listen).is_ok_and(|own| listed.get(&name) == Some(&own)) {
        machine.configure_addresses(listed);
    }
    let mon = WatchHost::new(machine, Mon::set_host_state, dir, &credentials, space)?;
    let messenger =
        Messenger::bind(MessengerConfig::new(credentials.clone(), Some(settings.listen)))?;
    tracing::info!("mon.{name} in {} listens on {}", dir.display(), messenger.local_addr());
    let mon = ShareMaps::new(mon, &messenger, dir)?;
    let probing = tokio::task::spawn_local(mon.probes.clone().run(credentials.clone()));
    let (mon, jobs, web_side) = SharedMon::new(mon);
    web::start(web_side, settings.listen, dir, credentials, messenger.tunnel_queue())?;
    let mut machine = WatchReady::new(&mon, |_| true);
    let parts = MonParts { clock, messenger: &messenger, store: &mut store };
    let ended = tokio::select! {
        biased;
        ended = run_mon(&mut machine, parts, shutdown()) => ended,
        never = mon.run_jobs(jobs, clock, &messenger) => never,
    };
    probing.abort();
    messenger.shutdown().await;
    anyhow::ensure!(!ended.failed, "mon.{name} stopped: {}", ended.reason);
    tracing::info!("mon.{name} stopped: {}", ended.reason);
    Ok(())
}

/// Asks the monitors in this monitor's own name: what they know of the token counts.
pub async fn answer_joining(credentials: Credentials, request: JoinRequest) -> JoinAnswer {
    let ask = async {
        let order = Join {
            id: request.id().into(),
            proof: request.proof(),
            entity: request.entity.parse::<EntityName>()?.into(),
            host: request.host,
            csr: Some(request.csr),
        };
        let connection = connect(credentials, JOIN_TIMEOUT).await?;
        let admitted = connection.cluster().ask(&order).await;
        connection.shutdown().await;
        let Admitted { fsid, ca, cert, mons, .. } = admitted?;
        let mons = mons.into_iter().map(|MonAt { name, address }| MonAddress { name, address });
        let cert = cert.context("the monitors' reply contains no certificate")?;
        Ok::<_, anyhow::Error>(JoinAnswer { error: None, fsid, ca, cert, mons: mons.collect() })
    };
    ask.await.unwrap_or_else(|error| JoinAnswer {
        error: Some(error.to_string()),
        ..JoinAnswer::default()
    })
}
