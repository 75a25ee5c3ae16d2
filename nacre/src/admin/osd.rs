//! `nacre osd`.

use super::Context;
use crate::output::{self, Format};
use clap::Subcommand;
use nacre_admin::osd_daemon::perf::Perf;
use nacre_admin::osd_daemon::status::{ClearErrors, Status};
use nacre_admin::space::FullOsdDf;
use nacre_admin::text::outline;
use nacre_admin::{Answer as _, Word, balancer, fence, growth, osd, osd_perf, pg};
use nacre_client::{ErrorCode, OpError};
use nacre_console::times;
use nacre_host::{osd_local, osd_replacement};
use nacre_maps::Fence;
use nacre_procedures::{defragment, osd_removal};
use nacre_types::OsdId;
use nacre_types::wording::Phrase;
use std::process::ExitCode;

#[derive(Subcommand)]
pub enum OsdCommand {
    /// Show the CRUSH hierarchy and the state of each OSD.
    Tree,
    /// Show each OSD's capacity and usage.
    Df,
    /// Show each OSD's mean read, write and commit latency over the last few seconds.
    ///
    /// Reads and writes are timed at the primary, from request to reply. The commit latency is the
    /// time until a write is durable on the OSD's own device. A dash means that the OSD had no such
    /// operation, or has not reported.
    Perf {
        /// Show all counters of this OSD since its start instead, also by pool ID and image ID.
        osd: Option<OsdId>,
    },
    /// Mark OSDs in, so that CRUSH places data on them again.
    In {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Mark OSDs out, so that their data moves to other OSDs. They keep running.
    Out {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Move all data off OSDs gradually, so that they can be removed.
    ///
    /// Refused if the other OSDs lack room or failure domains. `nacre osd safe-to-destroy` succeeds
    /// when the data has moved.
    Drain {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Let draining or drained OSDs take data again.
    Undrain {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Give up a stopped OSD's disk, and keep its number and PGs for a new disk.
    ///
    /// The old disk cannot rejoin. Refused if it may have the last copy of any data. Add the new
    /// disk on the same host, with `nacre join` or `nacre osd format --replace`.
    Replace {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
        /// Replace it although some PGs have only one running replica.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
    /// Mark OSDs down. An OSD that is still running comes up again automatically.
    Down {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Set an OSD's override weight, to move part of its data to other OSDs.
    Reweight {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
        /// Fraction of its CRUSH weight that the OSD keeps, from 0 to 1.
        #[arg(value_parser = crate::units::parse_finite)]
        weight: f64,
    },
    /// Remove a stopped OSD from the osdmap and the CRUSH map, and revoke its credential.
    ///
    /// The OSD cannot rejoin. The command asks for a confirmation if PGs still lack a replica, and
    /// for another one if the OSD may have the last copy of any data.
    Rm {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
        #[command(flatten)]
        confirmed: osd_removal::Confirmation,
    },
    /// Reset an OSD's count of failed checksums, which health reports as OSD_TOO_MANY_REPAIRS.
    ClearErrors {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
    },
    /// Rewrite an OSD's fragmented objects, so that they take fewer disk requests to read.
    ///
    /// This also runs during a pause, and includes objects that were just written.
    Defragment {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
        /// Wait until it has finished.
        #[arg(long)]
        wait: bool,
    },
    /// Set how likely an OSD is to be the primary of its PGs, and so to serve their reads.
    PrimaryAffinity {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
        /// From 0 (only if no other OSD can) to 1.
        #[arg(value_parser = crate::units::parse_finite)]
        weight: f64,
    },
    /// Set the usage from which health warns about an OSD.
    SetNearfullRatio {
        /// Fraction of its capacity, such as 0.9. The nearfull, backfillfull and full ratios must ascend.
        #[arg(value_parser = crate::units::parse_finite)]
        ratio: f64,
    },
    /// Set the usage from which an OSD accepts no backfill.
    SetBackfillfullRatio {
        /// Fraction of its capacity, such as 0.9. The nearfull, backfillfull and full ratios must ascend.
        #[arg(value_parser = crate::units::parse_finite)]
        ratio: f64,
    },
    /// Set the usage of any one OSD from which writes are refused. At most 0.985.
    SetFullRatio {
        /// Fraction of its capacity, such as 0.9. The nearfull, backfillfull and full ratios must ascend.
        #[arg(value_parser = crate::units::parse_finite)]
        ratio: f64,
    },
    /// Show an OSD's address, host and CRUSH location.
    Find {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
    },
    /// Show the PG and the OSDs that an object maps to.
    Map {
        /// Pool name.
        pool: String,
        /// Object name. The object need not exist.
        object: String,
        /// The object's namespace.
        #[arg(long, default_value = "")]
        namespace: String,
    },
    /// Set a cluster flag.
    Set {
        /// noout, noin, noup or nodown keep OSDs from being marked so. norecover, nobackfill,
        /// norebalance, noscrub or nodeep-scrub suspend that work. pause blocks all client I/O.
        flag: String,
    },
    /// Clear a cluster flag.
    Unset {
        /// Flag that `nacre osd set` has set, such as noout.
        flag: String,
    },
    /// Check whether OSDs can stop now without making a PG unavailable.
    OkToStop {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Check whether OSDs can be removed safely: no PG uses them, and all PGs are clean.
    SafeToDestroy {
        /// OSD names or numbers, such as osd.3 or 3.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Declare a down OSD's data lost, so that PGs stop waiting for it.
    ///
    /// Writes that only this OSD had are lost permanently.
    Lost {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
        /// Confirm the loss of data. Required.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
    /// Manage the blocklist of fenced clients.
    #[command(subcommand)]
    Blocklist(BlocklistCommand),
    /// Show the osdmap.
    Dump,
    /// Show a running OSD's device, flush policy, I/O costs and operations in flight.
    Status {
        /// OSD name or number, such as osd.3 or 3.
        osd: OsdId,
    },
    /// Format a device or file as an OSD, and register it with the cluster.
    ///
    /// Start the OSD with `nacre daemon osd`. `nacre init` and `nacre join` do both steps for you.
    Format(osd_local::FormatArgs),
    /// Check the store of a stopped OSD. Exits with status 1 if it finds errors.
    Fsck(osd_local::FsckArgs),
    /// Replace the keys of encrypted disks while the OSDs serve.
    ///
    /// Run it again to see which OSDs still have their old key.
    RotateKey(nacre_host::rotation::DiskArgs),
}

/// The table also shows drains. In JSON, `status` stays `up` or `down`.
fn df(context: &Context) -> anyhow::Result<()> {
    if matches!(context.format, Format::Json) {
        return context.run(&FullOsdDf::default());
    }
    let (mut df, drains) = context.with_cluster(async |cluster: nacre_client::Cluster| {
        let drains = match cluster.ask(&balancer::Status {}).await {
            // Release 0.1.0 has neither this command nor drains.
            Err(error) if error.code == ErrorCode::InvalidArgument => Vec::new(),
            report => report?.draining,
        };
        Ok((cluster.ask(&FullOsdDf::default()).await?, drains))
    })?;
    for osd in &mut df.fullness.nodes {
        if let Some(drain) = drains.iter().find(|drain| drain.id == osd.id) {
            osd.status += if drain.done { ",drained" } else { ",draining" };
        }
    }
    output::say(&df.text());
    Ok(())
}

impl OsdCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<ExitCode> {
        let ids = |osds: Vec<OsdId>| osds.into_iter().map(Word).collect();
        match self {
            OsdCommand::Tree => context.run(&osd::Tree {})?,
            OsdCommand::Df => df(context)?,
            OsdCommand::Perf { osd: Some(osd) } => counters(context, osd)?,
            OsdCommand::Perf { osd: None } => context.run(&osd_perf::Perf {})?,
            OsdCommand::In { osds } => context.run(&osd::In { ids: ids(osds) })?,
            OsdCommand::Out { osds } => context.run(&osd::Out { ids: ids(osds) })?,
            OsdCommand::Drain { osds } => context.run(&growth::OsdDrain { ids: ids(osds) })?,
            OsdCommand::Undrain { osds } => context.run(&growth::OsdUndrain { ids: ids(osds) })?,
            OsdCommand::Replace { osd, yes_i_really_mean_it } => {
                osd_replacement::replace(context, osd, yes_i_really_mean_it)?
            }
            OsdCommand::Down { osds } => context.run(&osd::Down { ids: ids(osds) })?,
            OsdCommand::Reweight { osd, weight } => {
                context.run(&osd::Reweight { id: osd.into(), weight })?
            }
            OsdCommand::Defragment { osd, wait } => defragment::run(context, osd, wait)?,
            OsdCommand::ClearErrors { osd } => {
                context.run_on_osd(osd, &ClearErrors {}, |answer, _| {
                    format!("cleared {} checksum errors of {osd}", answer.cleared)
                })?;
            }
            OsdCommand::Rm { osd, confirmed } => {
                osd_removal::check(context, &[osd], &confirmed)?;
                context.run(&confirmed.removal(&[osd]))?;
            }
            OsdCommand::PrimaryAffinity { osd, weight } => {
                context.run(&osd::PrimaryAffinity { id: osd.into(), weight })?
            }
            OsdCommand::SetNearfullRatio { ratio } => {
                context.run(&osd::SetNearfullRatio { ratio })?
            }
            OsdCommand::SetBackfillfullRatio { ratio } => {
                context.run(&osd::SetBackfillfullRatio { ratio })?
            }
            OsdCommand::SetFullRatio { ratio } => context.run(&osd::SetFullRatio { ratio })?,
            OsdCommand::Find { osd } => context.run(&osd::Find { id: osd.into() })?,
            OsdCommand::Map { pool, object, namespace } => {
                context.run(&pg::Locate { pool, object, namespace })?
            }
            OsdCommand::Set { flag: key } => context.run(&osd::Set { key })?,
            OsdCommand::Unset { flag: key } => context.run(&osd::Unset { key })?,
            OsdCommand::OkToStop { osds } => context.run(&osd::OkToStop { ids: ids(osds) })?,
            OsdCommand::SafeToDestroy { osds } => {
                context.run(&osd::SafeToDestroy { ids: ids(osds) })?
            }
            OsdCommand::Lost { osd, yes_i_really_mean_it: yes } => {
                context.run(&osd::Lost { id: osd.into(), yes })?;
            }
            OsdCommand::Blocklist(command) => command.run(context)?,
            OsdCommand::Dump => context.run(&osd::Dump::default())?,
            OsdCommand::Status { osd } => {
                context.run_on_osd(osd, &Status {}, |_, json| outline(json))?;
            }
            OsdCommand::Format(args) => osd_local::format(context, &args)?,
            OsdCommand::RotateKey(args) => args.run(context)?,
            OsdCommand::Fsck(args) => return osd_local::fsck(context, &args),
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn counters(context: &Context, osd: OsdId) -> anyhow::Result<()> {
    // Release 0.1.0 takes an unknown command for a PG's, and asks for the PG.
    let is_old = |error: &OpError| {
        error.code == ErrorCode::InvalidArgument && Phrase::PgRequired.is_in(&error.message)
    };
    match context.run_on_osd(osd, &Perf { images: true }, |_, json| outline(json)) {
        Err(error) if error.downcast_ref().is_some_and(is_old) => {
            anyhow::bail!("{osd} runs a release without performance counters: upgrade it")
        }
        result => result,
    }
}

#[derive(Subcommand)]
pub enum BlocklistCommand {
    /// List fenced clients.
    Ls,
    /// Fence a client, so that OSDs reject its requests.
    Add {
        /// client.NAME:NUMBER for one instance, as `nacre image info` shows an owner, or
        /// client.NAME for all instances of the entity.
        client: Fence,
        /// Time until the fence expires. A bare number means seconds.
        #[arg(long = "expires", visible_alias = "expire", default_value = "1h")]
        #[arg(value_name = "DURATION")]
        #[arg(value_parser = times::seconds_in(0..=u64::MAX, Some(times::SECONDS)))]
        expire: u64,
    },
    /// Remove a client from the blocklist.
    Rm {
        /// Entry from `nacre osd blocklist ls`.
        client: Fence,
    },
}

impl BlocklistCommand {
    fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            BlocklistCommand::Ls => context.run(&fence::Ls {}),
            BlocklistCommand::Add { client, expire } => {
                context.run(&fence::Add { client: client.into(), expire: Some(expire) })
            }
            BlocklistCommand::Rm { client } => context.run(&fence::Rm { client: client.into() }),
        }
    }
}
