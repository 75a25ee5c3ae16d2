//! `nacre history`: chooses how to go on after stores have gone back in time.

use super::Context;
use clap::{Subcommand, ValueEnum};
use nacre_admin::history::{Keep, Side};

#[derive(Clone, Copy, ValueEnum)]
pub enum SideArg {
    /// What the monitors and their OSDs have now.
    Current,
    /// What the daemons have that MON_ROLLED_BACK names.
    Other,
}

#[derive(Subcommand)]
pub enum HistoryCommand {
    /// Go on with one history, and give up the changes that only the other has.
    ///
    /// Use it when health shows MON_ROLLED_BACK, OSD_ROLLED_BACK or MON_AWAITS_OSDS. Start every
    /// machine that still exists first.
    Keep {
        /// The history to keep.
        side: SideArg,
        /// Make the choice. Without this option, the command only shows what it would do.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
}

impl HistoryCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let HistoryCommand::Keep { side, yes_i_really_mean_it } = self;
        let side = match side {
            SideArg::Current => Side::Current,
            SideArg::Other => Side::Other,
        };
        context.run(&Keep::new(side, yes_i_really_mean_it))?;
        Ok(())
    }
}
