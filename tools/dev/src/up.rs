//! `nacre dev up`: makes or resumes a cluster, one restartable step after the other.

use super::demo;
use super::layout::{DevConfig, Layout};
use anyhow::Context as _;
use nacre_admin::fs::{Create, Ls};
use nacre_admin::pg::Pg;
use nacre_admin::text::human_bytes;
use nacre_admin::{Word, config};
use nacre_console::Context;
use nacre_console::output::{self, Format};
use nacre_daemon::Settings;
use nacre_host::{mds, mon, osd_local};
use nacre_net::private::shell_word;
use nacre_procedures::pg;
use nacre_process::background::{self, DaemonName, Folder};
use nacre_process::random_u64;
use nacre_transfer::image_migration;
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

/// What the user asked for; what he left open is the default, or what the cluster already is.
pub struct Wanted {
    pub osds: Option<u32>,
    pub mons: Option<u32>,
    pub size: Option<u64>,
    pub fs: bool,
    pub demo: bool,
    pub s3_port: Option<u16>,
}

const OSDS: u32 = 3;
const MONS: u32 = 1;
const SIZE_BYTES: u64 = 10 << 30;
/// Leaves room for the whole demo image.
const DEMO_SIZE_BYTES: u64 = 1400 << 20;
/// One to serve, one to take over.
const SERVERS: [&str; 2] = ["a", "b"];
pub const FILE_SYSTEM: &str = "files";
/// Below this the journal and the reserves leave no room for data.
const SIZE_BYTES_MIN: u64 = 1 << 30;
/// A dev cluster shares its machine with whatever it is developed for.
const INDEX_CACHE_BYTES: usize = 16 << 20;
/// PGs that do not become active by then need an administrator.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Below the ephemeral range, where any socket could take the port of a monitor that is stopped.
const MON_PORTS: Range<u16> = 20_000..30_000;

pub fn up(dir: &Path, wanted: &Wanted, format: Format) -> anyhow::Result<()> {
    let mut layout = match dir.join("dev.json").exists() {
        true => resume(dir, wanted)?,
        false => create(dir, wanted)?,
    };
    let _lock = layout.lock()?;
    let context = Context {
        cluster: Some(layout.admin()),
        format: Format::Human,
        timeout: Duration::from_secs(60),
    };
    let stopped = |layout: &Layout, daemons: Vec<_>| -> Vec<_> {
        daemons
            .into_iter()
            .filter(|daemon| background::running(&layout.folder(), daemon).is_none())
            .collect()
    };
    background::start(&layout.folder(), &stopped(&layout, layout.mons()))?;
    format_missing(&mut layout, &context)?;
    background::start(&layout.folder(), &stopped(&layout, present_osds(&layout, &context)?))
        .context(
            "the cluster is only partly started: repair or remove the OSD and repeat this command, \
             or run 'nacre dev down'",
        )?;
    if wanted.fs {
        make_servers(&mut layout, &context)?;
    }
    background::start(&layout.folder(), &stopped(&layout, layout.servers()))?;
    if wanted.fs && !context.ask(&Ls {})?.0.iter().any(|fs| fs.name == FILE_SYSTEM) {
        if context.ask(&nacre_admin::osd::Ls {})?.0.len() == 1 {
            default_to_one_replica(&context)?;
        }
        context.ask(&Create { name: FILE_SYSTEM.into(), ..Create::default() })?;
    }
    wait_active(&context)?;
    image_migration::everywhere(&context)?;
    let demo = wanted.demo.then(|| demo::start(&layout, &context, wanted.s3_port)).transpose()?;
    if let (Some(demo), Format::Json) = (&demo, format) {
        output::say(&serde_json::to_string_pretty(demo)?);
        return Ok(());
    }
    println!("cluster {} in {}", layout.config.fsid, layout.root.display());
    println!(
        "{} monitors, {} OSDs of {}",
        layout.config.mons.len(),
        layout.config.osds,
        human_bytes(layout.config.size_bytes)
    );
    if wanted.fs {
        println!("file system '{FILE_SYSTEM}', {} metadata servers", layout.config.servers.len());
    }
    match demo {
        Some(demo) => println!("\n{}", demo.text()),
        None => println!("export NACRE_CLUSTER={}", shell_word(&layout.admin())),
    }
    println!("ready");
    Ok(())
}

/// A pool of the usual size would never become active on one OSD.
fn default_to_one_replica(context: &Context) -> anyhow::Result<()> {
    for (name, value) in [("mon_allow_pool_size_one", "true"), ("osd_pool_default_size", "1")] {
        let value = Word(value.to_string());
        context.ask(&config::Set { who: "global".into(), name: name.into(), value })?;
    }
    eprintln!("warning: this cluster has one OSD, so its new pools keep only one replica");
    Ok(())
}

/// The OSDs that were neither removed from the cluster nor ejected from its directory.
fn present_osds(layout: &Layout, context: &Context) -> anyhow::Result<Vec<DaemonName>> {
    let members = context.ask(&nacre_admin::osd::Ls {})?.0;
    let mut osds = layout.osds();
    osds.retain(|osd| matches!(osd, DaemonName::Osd(id) if members.contains(id)));
    osds.retain(|osd| {
        let exists = layout.root.join(osd.to_string()).exists();
        if !exists {
            eprintln!("warning: {osd} is not started, because its directory is gone");
        }
        exists
    });
    Ok(osds)
}

fn resume(dir: &Path, wanted: &Wanted) -> anyhow::Result<Layout> {
    let layout = Layout::open(dir)?;
    let config = &layout.config;
    let same = wanted.osds.is_none_or(|osds| osds == config.osds)
        && wanted.mons.is_none_or(|mons| mons as usize == config.mons.len())
        && wanted.size.is_none_or(|size| size == config.size_bytes);
    anyhow::ensure!(
        same,
        "{} already holds a cluster of {} monitors and {} OSDs of {}; omit --mons, --osds and \
         --size to resume it, or choose another directory",
        dir.display(),
        config.mons.len(),
        config.osds,
        human_bytes(config.size_bytes)
    );
    Ok(layout)
}

fn create(dir: &Path, wanted: &Wanted) -> anyhow::Result<Layout> {
    let size_bytes = wanted.size.unwrap_or(if wanted.demo { DEMO_SIZE_BYTES } else { SIZE_BYTES });
    if wanted.demo && wanted.size.is_none() {
        eprintln!(
            "creating a cluster in {}: each OSD reserves 1.6 GB of disk; --size sets another capacity",
            dir.display()
        );
    }
    anyhow::ensure!(
        size_bytes >= SIZE_BYTES_MIN,
        "--size {} is too small: an OSD needs at least {}",
        human_bytes(size_bytes),
        human_bytes(SIZE_BYTES_MIN)
    );
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let root = dir.canonicalize()?;
    let has_osd = background::daemons(&Folder(root.clone()))?
        .iter()
        .any(|daemon| matches!(daemon, DaemonName::Osd(_)));
    anyhow::ensure!(
        !has_osd,
        "{} contains OSDs but no dev.json, so nothing was changed. Restore that file, or \
         choose another directory",
        root.display()
    );
    // What an interrupted first try left: without dev.json nothing in it is anybody's data yet.
    let mut mons = BTreeMap::new();
    let mut held = Vec::new();
    for letter in ('a'..).take(wanted.mons.unwrap_or(MONS) as usize) {
        let socket = reserve_mon_port().context("no free port on loopback")?;
        let name = letter.to_string();
        let leftover = root.join(format!("mon.{name}"));
        if leftover.exists() {
            std::fs::remove_dir_all(&leftover)
                .with_context(|| format!("cannot remove {}", leftover.display()))?;
        }
        mons.insert(name, socket.local_addr()?.to_string());
        held.push(socket);
    }
    let admin = mon::bootstrap(&mons, &|name| root.join(format!("mon.{name}")))?;
    admin.save(&root.join("admin.nacre"))?;
    let config = DevConfig {
        fsid: admin.fsid.clone(),
        osds: wanted.osds.unwrap_or(OSDS),
        mons: mons.into_keys().collect(),
        size_bytes,
        formatted: Vec::new(),
        servers: Vec::new(),
    };
    let layout = Layout { root, config };
    layout.save()?;
    Ok(layout)
}

/// Binds a random UDP port that is also free for TCP, where a monitor serves HTTPS.
fn reserve_mon_port() -> Option<UdpSocket> {
    let offset = random_u64() as usize % MON_PORTS.len();
    MON_PORTS.cycle().skip(offset).take(MON_PORTS.len()).find_map(|port| {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok())
    })
}

/// Formats the OSDs that are not there yet. Each counts as a host of its own, so that copies
/// spread.
fn format_missing(layout: &mut Layout, context: &Context) -> anyhow::Result<()> {
    while (layout.config.formatted.len() as u32) < layout.config.osds {
        let next = layout.config.formatted.len() as u32;
        let staging = layout.root.join("osd.new");
        if staging.exists() {
            std::fs::remove_dir_all(&staging)
                .with_context(|| format!("cannot remove {}", staging.display()))?;
        }
        let settings = Settings {
            host: Some(format!("dev-{next}")),
            device_class: Some("ssd".into()),
            index_cache_bytes: Some(INDEX_CACHE_BYTES),
            ..Settings::new(SocketAddr::from(([127, 0, 0, 1], 0)))
        };
        let size_bytes = Some(layout.config.size_bytes);
        let spec = osd_local::FormatSpec { device: None, wipe: None, size_bytes, settings };
        let id = osd_local::format_osd(context, &staging, &spec, None)?;
        let dir = layout.root.join(id.to_string());
        std::fs::rename(&staging, &dir)
            .with_context(|| format!("cannot create {}", dir.display()))?;
        layout.config.formatted.push(id.0);
        layout.save()?;
    }
    Ok(())
}

/// Makes the metadata servers that are not there yet.
fn make_servers(layout: &mut Layout, context: &Context) -> anyhow::Result<()> {
    for name in SERVERS {
        if layout.config.servers.iter().any(|known| known == name) {
            continue;
        }
        let dir = layout.root.join(format!("mds.{name}"));
        if dir.exists() {
            std::fs::remove_dir_all(&dir)
                .with_context(|| format!("cannot remove {}", dir.display()))?;
        }
        let settings = Settings {
            host: Some(format!("dev-{name}")),
            ..Settings::new(SocketAddr::from(([127, 0, 0, 1], 0)))
        };
        mds::create(context, name, &dir, &settings)?;
        layout.config.servers.push(name.into());
        layout.save()?;
    }
    Ok(())
}

/// Waits until every PG takes writes.
fn wait_active(context: &Context) -> anyhow::Result<()> {
    let deadline = Instant::now() + ACTIVE_TIMEOUT;
    let mut pause = Duration::from_millis(20);
    loop {
        let waiting = inactive(&pg::list(context, None)?);
        if waiting.is_empty() {
            return Ok(());
        }
        anyhow::ensure!(
            Instant::now() < deadline,
            "{} PGs are not active: {}; see 'nacre health detail'",
            waiting.len(),
            waiting[..waiting.len().min(3)].join(", ")
        );
        std::thread::sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(500));
    }
}

/// PGs that do not take writes, each with its state.
fn inactive(pgs: &[Pg]) -> Vec<String> {
    let pgs = pgs.iter().filter(|pg| !pg.is("active"));
    pgs.map(|pg| format!("{} is {}", pg.pgid, pg.state)).collect()
}
