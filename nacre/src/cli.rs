//! The command line: what there is to type.

use crate::admin::{self, Context};
use crate::output::Format;
use crate::{csi, daemon, dev, host, node};
use clap::{Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Nacre: replicated object and block storage.
#[derive(Parser)]
#[command(name = "nacre", version, propagate_version = true, max_term_width = 80)]
pub struct Cli {
    /// Credential file of the cluster to talk to; else ~/.config/nacre/admin.nacre or
    /// /etc/nacre/admin.nacre.
    #[arg(long, global = true, env = "NACRE_CLUSTER", value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// Answer in JSON, with Ceph's field names.
    #[arg(long, global = true)]
    json: bool,
    /// Give up on the cluster after this many seconds.
    #[arg(long, global = true, default_value_t = 30.0, value_name = "SECONDS", value_parser = seconds)]
    timeout: f64,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Makes a cluster of which this machine is the first.
    Init(host::InitArgs),
    /// Makes this machine a part of a cluster, with a token of `nacre host add`.
    Join(host::JoinArgs),
    /// Machines: tokens for new ones, and the daemons of this one.
    #[command(subcommand)]
    Host(host::HostCommand),
    /// A whole cluster on this machine, for trying and developing.
    #[command(subcommand)]
    Dev(dev::DevCommand),
    /// What the cluster is, does and suffers from.
    Status,
    /// Whether anything is wrong, and what to do about it.
    Health(admin::status::HealthArgs),
    /// How much space there is, and which pools use it.
    Df,
    /// What version the daemons run.
    Versions,
    /// Checks and finishes an upgrade of the cluster.
    #[command(subcommand)]
    Upgrade(admin::upgrade::UpgradeCommand),
    /// Why something is stuck, down to its cause, and a safe next step.
    #[command(subcommand)]
    Explain(admin::explain::ExplainCommand),
    /// Where the time of a pool's or image's operations goes, and which OSD stands out.
    WhySlow(admin::slow::WhySlowArgs),
    /// Which clients do how much, on which images, and how long they wait for it.
    Top(admin::slow::TopArgs),
    /// Storage daemons.
    #[command(subcommand)]
    Osd(admin::osd::OsdCommand),
    /// Disks of this machine.
    #[command(subcommand)]
    Device(admin::device::DeviceCommand),
    /// Pools.
    #[command(subcommand)]
    Pool(admin::pool::PoolCommand),
    /// Placement groups.
    #[command(subcommand)]
    Pg(admin::pg::PgCommand),
    /// The CRUSH map.
    #[command(subcommand)]
    Crush(admin::crush::CrushCommand),
    /// Central configuration.
    #[command(subcommand)]
    Config(admin::config::ConfigCommand),
    /// Monitors.
    #[command(subcommand)]
    Mon(admin::mon::MonCommand),
    /// File systems.
    #[command(subcommand)]
    Fs(admin::fs::FsCommand),
    /// Metadata servers, which serve file systems.
    #[command(subcommand)]
    Mds(admin::mds::MdsCommand),
    /// Entities and what they may do.
    #[command(subcommand)]
    Auth(admin::auth::AuthCommand),
    /// The cluster log.
    Log(admin::status::LogArgs),
    /// Objects in pools.
    #[command(subcommand)]
    Object(admin::object::ObjectCommand),
    /// Block images.
    #[command(subcommand)]
    Image(admin::image::ImageCommand),
    /// Images as devices of this machine.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Makes and removes volumes for Kubernetes.
    Csi(csi::CsiArgs),
    /// The NBD gateway.
    #[command(subcommand)]
    Nbd(admin::nbd::NbdCommand),
    /// The S3 endpoint: buckets, and who may use them.
    S3(admin::s3::S3Args),
    /// Runs a daemon in the foreground, logging to stderr.
    #[command(subcommand)]
    Daemon(daemon::DaemonCommand),
}

fn seconds(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(seconds) if (0.1..=86_400.0).contains(&seconds) => Ok(seconds),
        _ => Err("write a number of seconds between 0.1 and 86400".into()),
    }
}

impl Cli {
    /// Whether others depend on this process after its first answer.
    pub fn is_long_running(&self) -> bool {
        match &self.command {
            Command::Daemon(_) | Command::Nbd(_) | Command::Csi(_) => true,
            Command::Node(command) => command.is_daemon(),
            Command::S3(args) => args.is_long_running(),
            _ => false,
        }
    }

    pub fn run(self) -> anyhow::Result<ExitCode> {
        let context = Context {
            cluster: self.cluster,
            format: if self.json { Format::Json } else { Format::Human },
            timeout: Duration::from_secs_f64(self.timeout),
        };
        let done = |()| ExitCode::SUCCESS;
        match self.command {
            Command::Init(args) => host::init(&context, &args).map(done),
            Command::Join(args) => host::join(&context, &args).map(done),
            Command::Host(command) => command.run(&context).map(done),
            Command::Dev(command) => command.run(&context).map(done),
            Command::Status => admin::status::status(&context).map(done),
            Command::Health(args) => admin::status::health(&context, &args).map(done),
            Command::Df => admin::status::df(&context).map(done),
            Command::Versions => admin::status::versions(&context).map(done),
            Command::Upgrade(command) => command.run(&context),
            Command::Explain(command) => command.run(&context).map(done),
            Command::WhySlow(args) => args.run(&context).map(done),
            Command::Top(args) => args.run(&context).map(done),
            Command::Osd(command) => command.run(&context),
            Command::Device(command) => command.run(&context).map(done),
            Command::Pool(command) => command.run(&context).map(done),
            Command::Pg(command) => command.run(&context).map(done),
            Command::Crush(command) => command.run(&context).map(done),
            Command::Config(command) => command.run(&context).map(done),
            Command::Mon(command) => command.run(&context).map(done),
            Command::Fs(command) => command.run(&context).map(done),
            Command::Mds(command) => command.run(&context).map(done),
            Command::Auth(command) => command.run(&context).map(done),
            Command::Log(args) => admin::status::log(&context, &args).map(done),
            Command::Object(command) => command.run(&context).map(done),
            Command::Image(command) => command.run(&context).map(done),
            Command::Node(command) => command.run(&context).map(done),
            Command::Csi(args) => args.run(&context).map(done),
            Command::Nbd(command) => command.run(&context).map(done),
            Command::S3(args) => args.run(&context).map(done),
            Command::Daemon(command) => command.run().map(done),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
