//! `nacre schedule`: periodic snapshots of images, subvolumes and directories.

use crate::admin::Context;
use crate::support::times;
use anyhow::Context as _;
use clap::{ArgGroup, Args, Subcommand};
use nacre_admin::Word;
use nacre_admin::schedule::{Add, Ls, Rm, Target};
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::tree::Tree;
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_console::names::{self, Named};
use nacre_console::run_new_command;
use nacre_procedures::schedule::run::all_due;
use nacre_volumes::opening::beside_others;

const KINDS: &[&str] = &["image", "subvolume", "fs"];

#[derive(Subcommand)]
pub enum ScheduleCommand {
    /// Take snapshots at an interval, and remove old ones. Replaces the target's schedule.
    Add {
        #[command(flatten)]
        target: TargetArgs,
        /// The interval, from 1m to 4w, such as 15m, 6h or 1d.
        #[arg(long, value_name = "DURATION", value_parser = minutes)]
        every: u64,
        /// Number of newest snapshots to keep.
        #[arg(long = "keep-last", visible_alias = "keep", value_name = "COUNT")]
        #[arg(value_parser = times::not_a_duration::<u64>)]
        keep: u64,
        /// Also keep the last snapshot of this many days (UTC).
        #[arg(long, value_name = "COUNT", default_value_t = 0)]
        keep_daily: u64,
        /// Also keep the last snapshot of this many weeks.
        #[arg(long, value_name = "COUNT", default_value_t = 0)]
        keep_weekly: u64,
        /// Also keep the last snapshot of this many months.
        #[arg(long, value_name = "COUNT", default_value_t = 0)]
        keep_monthly: u64,
    },
    /// List the schedules, with their last snapshot or error.
    Ls,
    /// Remove a schedule. Its snapshots stay.
    Rm(TargetArgs),
    /// Run your schedules that are due. The leading monitor does this automatically.
    Run,
}

#[derive(Args)]
#[command(group(ArgGroup::new("target").required(true).arg("named").args(KINDS)))]
pub struct TargetArgs {
    /// image:POOL/IMAGE, subvolume:FS/NAME or fs:FS, in place of its option.
    #[arg(value_name = "KIND:NAME", value_parser = names::one_of(KINDS))]
    named: Option<Named>,
    /// The image, as POOL/IMAGE or POOL/NAMESPACE/IMAGE.
    #[arg(long, value_name = "POOL/IMAGE")]
    image: Option<String>,
    /// The subvolume, after the name of its file system.
    #[arg(long, value_name = "FS/NAME")]
    subvolume: Option<String>,
    /// The file system's own tree, without its subvolumes.
    #[arg(long, value_name = "FS")]
    fs: Option<String>,
    /// A directory of that subvolume or file system, in place of its root.
    #[arg(long, conflicts_with = "image")]
    path: Option<String>,
}

impl ScheduleCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            ScheduleCommand::Add { target, every, keep, keep_daily, keep_weekly, keep_monthly } => {
                let target = target.with_named()?;
                let (name, target) = (target.name(), Word(target.resolve(context)?));
                let add = Add {
                    target,
                    name,
                    every_minutes: every,
                    keep,
                    keep_daily,
                    keep_weekly,
                    keep_monthly,
                };
                run_new_command(context, &add)
            }
            ScheduleCommand::Ls => run_new_command(context, &Ls {}),
            ScheduleCommand::Rm(target) => remove(context, &target.with_named()?),
            ScheduleCommand::Run => {
                let options = beside_others("schedule run");
                context.with_cluster(async |cluster| all_due(cluster, &options).await)
            }
        }
    }
}

/// The schedule of a removed target is found by its last name.
fn remove(context: &Context, target: &TargetArgs) -> anyhow::Result<()> {
    let is_missing = |error: &OpError| error.code == ErrorCode::NotFound;
    let id = match target.resolve(context) {
        Err(error) if error.downcast_ref().is_some_and(is_missing) => None,
        result => Some(result?),
    };
    let (all, name) = (context.ask(&Ls {})?.0, target.name());
    let by_id = all.iter().find(|one| Some(&one.rules.target.0) == id.as_ref());
    let by_name =
        all.iter().find(|one| one.rules.name == name && (id.is_none() || one.target_missing));
    let found = by_id
        .or(by_name)
        .with_context(|| format!("{name} has no schedule: see `nacre schedule ls`"))?;
    context.run(&Rm { target: found.rules.target.clone() })
}

impl TargetArgs {
    /// Moves KIND:NAME into the option of its kind.
    fn with_named(mut self) -> anyhow::Result<TargetArgs> {
        match self.named.take() {
            Some(Named { kind: "image", name }) => self.image = Some(name),
            Some(Named { kind: "subvolume", name }) => self.subvolume = Some(name),
            Some(Named { name, .. }) => self.fs = Some(name),
            None => {}
        }
        anyhow::ensure!(self.image.is_none() || self.path.is_none(), "an image has no --path");
        Ok(self)
    }

    fn path(&self) -> &str {
        self.image
            .as_deref()
            .or(self.subvolume.as_deref())
            .or(self.fs.as_deref())
            .unwrap_or_default()
    }

    fn directory(&self) -> &str {
        self.path.as_deref().unwrap_or("/")
    }

    fn name(&self) -> String {
        if self.fs.is_some() || self.directory() != "/" {
            return format!("directory {}:{}", self.path(), self.directory());
        }
        format!("{} {}", if self.image.is_some() { "image" } else { "subvolume" }, self.path())
    }

    fn resolve(&self, context: &Context) -> anyhow::Result<Target> {
        let parts = self.fs.as_deref().map(|fs| (fs, "")).or(self.path().rsplit_once('/'));
        let (parent, name) =
            parts.context("write an image as POOL/IMAGE, and a subvolume as FS/NAME")?;
        context.with_cluster(async |cluster: Cluster| {
            if self.image.is_none() {
                let tree = Tree::find(&cluster, parent, self.fs.is_none().then_some(name)).await?;
                return Ok(match tree.directory(self.directory()).await? {
                    ROOT if self.fs.is_none() => {
                        Target::Subvolume { filesystem: parent.into(), id: tree.id() }
                    }
                    dir => Target::directory(tree.id(), dir),
                });
            }
            let pool = cluster.image_pool(parent).await?;
            let id = pool.image_info(name).await?.id;
            Ok(Target::Image { pool: pool.id().0, namespace: pool.namespace().into(), id })
        })
    }
}

fn minutes(text: &str) -> Result<u64, String> {
    times::count(text, times::MINUTES)
}
