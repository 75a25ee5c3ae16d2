//! `nacre init`, `nacre join`, `nacre host`: machines that become a cluster.
//!
//! ```text
//! D = /var/lib/nacre
//! D/mon.h1/ D/osd.0/    the daemons' directories; that of a whole disk is a mount point
//! D/new/                what an interrupted command leaves; the next one begins anew
//! D/joining.nacre       while the machine joins: the right to add its daemons
//! ```
//!
//! No key travels. The first machine makes the cluster's CA and keeps it in its monitor; every
//! other one makes its own keys and has them signed. A daemon's directory gets its name when it is
//! complete.
//!
//! This crate is internal: its items can change in any release.

mod address;
pub mod check;
pub mod convert;
pub mod device;
pub mod disks;
pub mod encryption;
pub mod force_quorum;
pub mod machine;
pub mod mds;
mod membership;
pub mod mon;
pub mod mounts;
pub mod osd_local;
pub mod osd_replacement;
pub mod place;
pub mod recover;
mod renumber;
mod restart;
pub mod rotation;
mod sealing;
mod services;
pub mod shared_disk;
mod sharing;
pub mod sites;
mod turn;
mod unit_files;

pub use machine::choose_address;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use disks::Plan;
use machine::{Disk, IndexPlace, Machine, fresh, members};
use nacre_admin::growth::{HostDrain, HostPlan, HostUndrain};
use nacre_admin::host::{Add, Joined, Ls, Withdraw};
use nacre_admin::status::Fsid;
use nacre_admin::{auth, osd};
use nacre_client::{ErrorCode, OpError};
use nacre_console::output::{self, Format};
use nacre_console::{ADMIN, Context, times};
use nacre_procedures::osd_removal;
use nacre_process::background::{DaemonName, FOLDER, daemons};
use nacre_runtime::driver::{OpenOsdError, osd_identity};
use nacre_runtime::join::{self, JoinToken};
use nacre_runtime::tls::Credentials;
use nacre_types::{EntityName, parse_size};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Monitors beyond that are added on request.
const MONS_WANTED: usize = 3;
const MON_PORT: u16 = 6789;
/// The first OSD of a machine; the next one gets the next port.
const OSD_PORT: u16 = 6800;
/// For giving up the rights of an earlier attempt to join.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct MachineArgs {
    /// Disk to use for an OSD; repeat for more. A disk that holds an OSD of this cluster is taken
    /// over. One with other data is refused, and the error shows the DEVICE=WHAT that overwrites
    /// it. Without this option, `init` and `join` at a terminal offer each free disk.
    #[arg(long = "disk", value_name = "DEVICE[=WHAT]")]
    disks: Vec<Disk>,
    /// Partition each new disk for this many OSDs, from 1 to 16. An OSD uses one core, so a fast
    /// NVMe disk needs 2 to 4. With more than 1, --index-size applies to each OSD, and no pool can
    /// have the failure domain `osd`. Default: 1.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    osds_per_disk: Option<u8>,
    /// Space on each new disk for its index, which also holds small S3 objects and file metadata,
    /// such as 100G. Default: 4 % of the disk, and at least 256M.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    index_size: Option<u64>,
    /// Keep each new OSD's index and keys in its directory instead of on its disk. This is faster
    /// for spinning disks, but the OSD is lost with that directory.
    #[arg(long, conflicts_with = "index_size")]
    index_in_dir: bool,
    /// Encrypt the new disks with LUKS2. The monitors keep their keys. Default: true if any OSD of
    /// the cluster is encrypted.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    encrypt: Option<bool>,
    /// IP address at which other hosts reach this one, or a name that resolves to it. Default: the
    /// source address of its route to the monitors, or of its default route in a new cluster.
    #[arg(long, value_name = "IP", value_parser = crate::address::parse_ip)]
    address: Option<IpAddr>,
    #[command(flatten)]
    place: place::Place,
    /// Name of this host in the cluster. Default: its host name.
    #[arg(long)]
    name: Option<String>,
    /// Parent directory of the daemons' directories.
    #[arg(long, value_name = "D", default_value = FOLDER)]
    dir: PathBuf,
}

impl MachineArgs {
    fn index(&self) -> IndexPlace {
        if self.index_in_dir { IndexPlace::Directory } else { IndexPlace::Disk(self.index_size) }
    }
}

#[derive(Args)]
pub struct InitArgs {
    #[command(flatten)]
    machine: MachineArgs,
    /// Path at which to write the administrator's credential file.
    #[arg(short, long, value_name = "FILE", default_value = ADMIN)]
    output: PathBuf,
}

#[derive(Args)]
pub struct JoinArgs {
    /// Join token from `nacre host add`.
    token: String,
    /// Run a monitor here although the cluster has three. Five monitors survive two failures.
    #[arg(long)]
    monitor: bool,
    #[command(flatten)]
    machine: MachineArgs,
}

#[derive(Subcommand)]
pub enum HostCommand {
    /// Create a join token, and print the `nacre join` command that uses it.
    Add {
        /// Time until the token expires.
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = times::seconds)]
        expires: u64,
        /// Like --expires, but a bare number means minutes.
        #[arg(long, value_name = "DURATION", conflicts_with = "expires")]
        #[arg(value_parser = times::seconds_in(0..=u64::MAX, Some(times::MINUTES)))]
        minutes: Option<u64>,
        /// Number of times that the token can be used.
        #[arg(long, default_value_t = 1)]
        uses: u64,
        /// Do not let the joining host run a monitor. Monitors store the private key of the
        /// cluster's CA.
        #[arg(long)]
        osds_only: bool,
    },
    /// Show what new hosts or disks would move, before they join. Changes nothing.
    Plan {
        /// Names of new hosts, or of existing ones that gain disks.
        #[arg(required = true)]
        names: Vec<String>,
        /// Size of a new disk on each of these hosts, such as 4T; repeat for more.
        #[arg(long = "disk-size", value_name = "SIZE", required = true, value_parser = parse_size)]
        disk_bytes: Vec<u64>,
        /// Device class of the new disks. `nacre join` gives spinning disks the class hdd.
        #[arg(long, value_name = "CLASS", default_value = "ssd")]
        device_class: String,
    },
    /// List join tokens and the hosts that used them.
    Ls,
    /// Revoke a join token.
    Withdraw {
        /// Token ID from `nacre host ls`.
        id: String,
    },
    /// Move all data off hosts gradually, so that they can be removed.
    ///
    /// Refused if the other hosts are too few or lack room. Monitors and metadata servers stay.
    Drain {
        /// Host names, as `nacre osd tree` shows them.
        #[arg(required = true)]
        names: Vec<String>,
        /// If too few hosts remain, let pools with the default rule keep several replicas on one
        /// host. They then do not survive a host failure.
        #[arg(long)]
        allow_shared_hosts: bool,
    },
    /// Let draining or drained hosts take data again.
    Undrain {
        /// Host names, as `nacre osd tree` shows them.
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Remove a stopped host: its OSDs, its monitor and its CRUSH bucket.
    ///
    /// Asks for the same confirmations as `nacre osd rm`.
    Rm {
        /// Host name, as `nacre osd tree` shows it.
        name: String,
        #[command(flatten)]
        confirmed: osd_removal::Confirmation,
    },
    /// Set a host aside for a reboot or a repair.
    #[command(subcommand)]
    Maintenance(sites::MaintenanceCommand),
    /// Start this host's daemons.
    Start(DaemonsArgs),
    /// Stop this host's daemons, and unmount their disks.
    Stop(DaemonsArgs),
    /// Give this host's daemons new IP addresses, and tell them those of the monitors.
    ///
    /// Stops the daemons, rewrites their settings and credentials and this cluster's files in
    /// /etc/nacre, and starts the daemons again. Run it with the same pairs on every host.
    Renumber(renumber::RenumberArgs),
    /// Restart this host's daemons without making data unavailable.
    ///
    /// Before each step, waits until the quorum and all PGs can do without the daemon. Afterwards,
    /// waits until a monitor or OSD has caught up. Hosts that run this command at the same time
    /// take turns.
    Restart(restart::RestartArgs),
}

#[derive(Args)]
pub struct FolderArgs {
    /// Parent directory of the daemons' directories.
    #[arg(long, value_name = "D", default_value = FOLDER)]
    dir: PathBuf,
}

#[derive(Args)]
pub struct DaemonsArgs {
    /// Daemon names, such as osd.3, mon.h2 or mds.a. Default: all of this host.
    daemons: Vec<DaemonName>,
    #[command(flatten)]
    folder: FolderArgs,
}

impl HostCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            HostCommand::Add { expires, minutes, uses, osds_only } => {
                add(context, minutes.unwrap_or(expires), uses, !osds_only)
            }
            HostCommand::Plan { names, disk_bytes, device_class } => {
                if disk_bytes.iter().any(|&bytes| bytes < machine::BYTES_MIN) {
                    let least = nacre_admin::text::human_bytes(machine::BYTES_MIN);
                    eprintln!("warning: `nacre join` refuses a disk of less than {least}");
                }
                nacre_console::run_new_command(
                    context,
                    &HostPlan { names, disk_bytes, device_class },
                )
            }
            HostCommand::Maintenance(command) => command.run(context),
            HostCommand::Ls => context.run(&Ls {}),
            HostCommand::Withdraw { id } => context.run(&Withdraw { id }),
            HostCommand::Drain { names, allow_shared_hosts } => {
                context.run(&HostDrain { names, allow_shared_hosts })
            }
            HostCommand::Undrain { names } => context.run(&HostUndrain { names }),
            HostCommand::Rm { name, confirmed } => membership::remove(context, &name, &confirmed),
            HostCommand::Start(args) => {
                services::start_all(context, &args.folder.dir, &args.daemons)
            }
            HostCommand::Stop(args) => services::stop_all(&args.folder.dir, &args.daemons),
            HostCommand::Renumber(args) => renumber::run(context, &args),
            HostCommand::Restart(args) => restart::run(context, &args),
        }
    }
}

fn add(context: &Context, seconds: u64, uses: u64, monitor: bool) -> anyhow::Result<()> {
    let mut token = JoinToken::new(&context.credentials()?.ca_pem)?;
    let added = context.ask(&Add {
        id: token.id(),
        proof: token.proof(),
        seconds: Some(seconds),
        uses: Some(uses),
        monitor,
    })?;
    token.monitors = added.mons;
    let json = json!({"id": token.id(), "token": token.to_string(), "until_ms": added.until_ms});
    output::print(context.format, &json, |_| {
        let times = if uses == 1 { "once".to_string() } else { format!("{uses} times") };
        let lifetime = match seconds % 60 {
            0 => format!("{} minutes", seconds / 60),
            _ => format!("{seconds} seconds"),
        };
        format!(
            "Run this on the new machine, as root. It is valid {times}, for {lifetime}.\n\
             Keep it secret: anyone who has the token can join.\n\n    nacre join {token}"
        )
    });
    Ok(())
}

/// Makes a cluster of one monitor and the disks named.
pub fn init(context: &Context, args: &InitArgs) -> anyhow::Result<()> {
    let machine = Machine::of(&args.machine, None)?;
    if let Some((daemon, fsid)) = members(&machine.folder)?.into_iter().next() {
        // An interrupted attempt goes on; what is complete is done.
        let admin = Credentials::load(&args.output);
        ensure!(
            admin.is_ok_and(|admin| admin.fsid == fsid)
                && daemon == DaemonName::Mon(machine.name.clone()),
            "this machine has {daemon} of cluster {fsid} already"
        );
        services::start(&machine.folder, std::slice::from_ref(&daemon))?;
        return finish_init(context, args, &machine, &fsid);
    }
    machine.place.check_against(nacre_crush::CrushMap::initial(), &machine.name)?;
    machine.check_disks_are_free()?;
    check_monitor_port(&machine)?;
    // The administrator's file has its place before the monitor has: without it nobody could use
    // the cluster.
    let new = fresh(&machine.folder, "new")?;
    let begun = machine.folder.0.join("new.nacre");
    if args.output.exists() {
        let fsid = |path: &Path| Credentials::load(path).map(|credentials| credentials.fsid).ok();
        ensure!(
            begun.exists() && fsid(&begun) == fsid(&args.output),
            "{} belongs to another cluster: move it away, or name another file with --output",
            args.output.display()
        );
        std::fs::remove_file(&args.output)?;
    }
    let mon = DaemonName::Mon(machine.name.clone());
    let address = SocketAddr::new(machine.address, MON_PORT);
    let mons = BTreeMap::from([(machine.name.clone(), address.to_string())]);
    let admin = mon::bootstrap(&mons, &|_| new.clone())?;
    admin.save(&begun)?;
    let parent = args.output.parent().filter(|parent| !parent.as_os_str().is_empty());
    if let Some(parent) = parent {
        std::fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    admin.save(&args.output)?;
    machine.keep(&new, &mon)?;
    std::fs::remove_file(&begun)?;
    services::start(&machine.folder, std::slice::from_ref(&mon))?;
    finish_init(context, args, &machine, &admin.fsid)
}

/// Adds the disks to a cluster whose monitor runs, and says what comes next.
fn finish_init(
    context: &Context,
    args: &InitArgs,
    machine: &Machine,
    fsid: &str,
) -> anyhow::Result<()> {
    let own = Context {
        cluster: Some(args.output.clone()),
        format: context.format,
        timeout: context.timeout,
    };
    let plan = Plan::new(&own, machine)?;
    resume(&own, machine, &plan)?;
    plan.run(&own, machine)?;
    let mon = DaemonName::Mon(machine.name.clone());
    let osds: Vec<String> = daemons(&machine.folder)?
        .iter()
        .filter(|daemon| matches!(daemon, DaemonName::Osd(_)))
        .map(DaemonName::to_string)
        .collect();
    let key = encryption::read_keys(&machine.folder.dir(&mon).join(nacre_keys::seal::KEY_FILE));
    let key = key.ok().and_then(|keys| Some(keys.first()?.to_string()));
    let json = json!({
        "fsid": fsid, "mon": mon.to_string(), "osds": osds, "credentials": args.output, "recovery_key": key,
    });
    output::print(context.format, &json, |_| {
        let said = describe(&mon.to_string(), &osds);
        let file = match args.output.as_path() == Path::new(ADMIN) {
            true => String::new(),
            false => format!("\n    export NACRE_CLUSTER={}", args.output.display()),
        };
        let copies = match machine.osds_per_disk {
            1 => "on three disks, and on three machines once there are three",
            _ => "on three machines, because OSDs share disks",
        };
        let key = key.as_deref().map(rotation::show_key).unwrap_or_default();
        format!(
            "{key}Cluster {fsid} runs, with {said}.\nPools keep three copies: {copies}.\nFor the next machine:\n{file}\n    \
             nacre host add\n\nFor a login link to the dashboard:\n\n    nacre dashboard"
        )
    });
    Ok(())
}

/// Adds this machine's disks, and a monitor where there are too few.
pub fn join(context: &Context, args: &JoinArgs) -> anyhow::Result<()> {
    let token: JoinToken = args.token.parse().map_err(anyhow::Error::msg)?;
    let towards = token.monitors.iter().find_map(|address| address.parse().ok());
    let machine = Machine::of(&args.machine, towards)?;
    crate::address::check_reachable(machine.address, &token.monitors)?;
    let members = members(&machine.folder)?;
    let joining = machine.folder.0.join("joining.nacre");
    let own =
        Context { cluster: Some(joining.clone()), format: Format::Human, timeout: context.timeout };
    // Where the last attempt was interrupted, the token is used up; what it gave is not.
    let prefix = format!("client.host-{}-", token.id());
    let begun = match Credentials::load(&joining) {
        Ok(last) if last.entity.to_string().starts_with(&prefix) => own.ask(&Fsid {}).is_ok(),
        // Another token may be of another cluster. If this fails, the rights expire within a day.
        Ok(_) => {
            let brief = Context { timeout: GIVE_UP_TIMEOUT, cluster: Some(joining.clone()), ..own };
            let _ = brief.ask(&Joined {});
            false
        }
        Err(_) => false,
    };
    let credentials = match begun {
        true => Credentials::load(&joining)?,
        false => {
            let unique = uuid::Uuid::new_v4().simple().to_string();
            let short: String = machine.name.chars().take(32).collect();
            let entity =
                EntityName::Client(format!("host-{}-{short}-{}", token.id(), &unique[..8]));
            let credentials =
                nacre_runtime::driver::block_on(join::join(&token, &machine.name, entity))??;
            credentials.save(&joining)?;
            credentials
        }
    };
    for (daemon, fsid) in members {
        ensure!(
            fsid == credentials.fsid,
            "this machine has {daemon} of another cluster, {fsid}: a machine can belong to only one"
        );
    }
    let plan = Plan::new(&own, &machine)?;
    membership::check_name(&own, &machine)?;
    resume(&own, &machine, &plan)?;
    let mon = add_monitor(&own, &machine, &credentials, args.monitor)?;
    let osds = plan.run(&own, &machine)?;
    place::warn_of_unused(&own, &osds);
    if let Err(error) = own.ask(&Joined {}) {
        // The answer may be lost with the session, which ends with the entity. Asked again, the
        // monitors do not know it.
        let gone = error
            .downcast_ref::<OpError>()
            .is_some_and(|error| error.code == ErrorCode::NotPermitted);
        ensure!(gone, error);
    }
    std::fs::remove_file(&joining)
        .with_context(|| format!("cannot remove {}", joining.display()))?;
    let json = json!({"fsid": credentials.fsid, "mon": mon, "osds": osds});
    output::print(context.format, &json, |_| {
        let mut parts = mon.iter().cloned().collect::<Vec<_>>();
        let disks = if osds.is_empty() { "no new disk".into() } else { osds.join(", ") };
        parts.extend((!osds.is_empty() || mon.is_none()).then_some(disks));
        format!(
            "This machine is part of cluster {}, with {}.",
            credentials.fsid,
            parts.join(" and ")
        )
    });
    Ok(())
}

/// Starts the daemons that this machine has, and retires those that the cluster has removed.
fn resume(context: &Context, machine: &Machine, plan: &Plan) -> anyhow::Result<()> {
    let folder = &machine.folder;
    let osds = context.ask(&osd::Dump::default())?.osds;
    let mons = context.ask(&nacre_admin::mon::Dump {})?.mons;
    let mut wanted = Vec::new();
    for daemon in daemons(folder)? {
        let dir = folder.dir(&daemon);
        let is_member = match &daemon {
            DaemonName::Mon(name) => mons.iter().any(|mon| mon.name == *name),
            DaemonName::Osd(_) => {
                let uuid = osd_identity(&dir)?.uuid;
                osds.iter().any(|osd| osd.uuid == uuid)
            }
            DaemonName::Mds(_) => true,
        };
        match &daemon {
            _ if !is_member => {
                services::disable(folder, &daemon)?;
                machine.set_aside(&daemon)?;
            }
            DaemonName::Osd(id) if plan.incoming().contains(id) => {}
            DaemonName::Osd(_) => match nacre_daemon::admission::mount(&dir, true) {
                Ok(_) => wanted.push(daemon),
                // A failed disk must not keep its replacement out.
                Err(error) if matches!(error.downcast_ref(), Some(OpenOsdError::Directory(_))) => {
                    return Err(error);
                }
                Err(error) => {
                    eprintln!("{daemon} is not started: {}", nacre_console::sentence(&error));
                }
            },
            _ => wanted.push(daemon),
        }
    }
    services::start(folder, &wanted)
}

fn check_monitor_port(machine: &Machine) -> anyhow::Result<()> {
    let address = SocketAddr::new(machine.address, MON_PORT);
    UdpSocket::bind(address)
        .map(drop)
        .with_context(|| format!("a monitor cannot listen on {address}"))
}

/// A monitor here, if the token allows it and the cluster has too few.
fn add_monitor(
    context: &Context,
    machine: &Machine,
    credentials: &Credentials,
    is_requested: bool,
) -> anyhow::Result<Option<String>> {
    let mon = DaemonName::Mon(machine.name.clone());
    if machine.folder.dir(&mon).exists() {
        services::start(&machine.folder, std::slice::from_ref(&mon))?;
        return Ok(Some(mon.to_string()));
    }
    let own = context.ask(&auth::Get { entity: credentials.entity.clone().into() })?;
    let may = own.caps.get("host").is_some_and(|cap| cap.contains(['x', '*']));
    let mons = context.ask(&nacre_admin::mon::Dump {})?.mons;
    // Its own name is there if it was reinstalled, or interrupted after that.
    let there = mons.iter().filter(|mon| mon.name != machine.name).count();
    let is_replaced = there < mons.len();
    ensure!(
        may || !is_requested,
        "this token allows no monitor: leave out --monitor, or create a token without --osds-only"
    );
    if !may || (there >= MONS_WANTED && !is_replaced && !is_requested) {
        return Ok(None);
    }
    if is_replaced {
        let silent = context.ask(&nacre_admin::mon::QuorumStatus {})?.outside_quorum;
        ensure!(
            silent.contains(&machine.name),
            "{mon} is running, but not from {}: give its --dir, or another --name. If it has \
             just stopped, try again",
            machine.folder.0.display()
        );
    }
    check_monitor_port(machine)?;
    if is_replaced {
        // With an empty store under the old Raft ID, it could never vote.
        context.ask(&nacre_admin::mon::Rm { name: machine.name.clone() })?;
        eprintln!("{mon} had lost its store, and is replaced");
    }
    let new = fresh(&machine.folder, "new")?;
    mon::add_monitor(context, &machine.name, SocketAddr::new(machine.address, MON_PORT), &new)?;
    machine.keep(&new, &mon)?;
    services::start(&machine.folder, std::slice::from_ref(&mon))?;
    Ok(Some(mon.to_string()))
}

fn describe(mon: &str, osds: &[String]) -> String {
    let osds = if osds.is_empty() { "no disk yet".into() } else { osds.join(", ") };
    format!("{mon} and {osds}")
}
