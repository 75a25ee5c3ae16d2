//! `nacre config`: settings kept by the monitors and followed by every daemon at once.

use super::Context;
use clap::Subcommand;
use nacre_admin::config::{Dump, Get, Help, Ls, Rm, Set};

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Change a setting. Running daemons apply it without a restart.
    Set {
        /// Scope: `global`, a daemon type (`mon` or `osd`), or one daemon such as osd.3.
        who: String,
        /// Setting name from `nacre config ls`.
        name: String,
        /// New value. A setting in seconds or milliseconds also takes a duration, such as 30m.
        value: String,
    },
    /// Show the effective value of one or all settings.
    Get {
        /// Scope: `global`, a daemon type (`mon` or `osd`), or one daemon such as osd.3.
        who: String,
        /// Setting name. Default: all settings that apply.
        name: Option<String>,
    },
    /// Remove a value, so that a broader scope's value or the default applies.
    Rm {
        /// Scope: `global`, a daemon type (`mon` or `osd`), or one daemon such as osd.3.
        who: String,
        /// Setting name.
        name: String,
    },
    /// Show all values that have been set.
    Dump,
    /// List the available settings.
    Ls,
    /// Describe a setting: its meaning, values and default.
    Describe {
        /// Setting name from `nacre config ls`.
        name: String,
    },
}

impl ConfigCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            ConfigCommand::Set { who, name, value } => {
                let value = nacre_console::times::setting_value(&name, value)?;
                context.run(&Set { who, name, value: value.into() })
            }
            ConfigCommand::Rm { who, name } => context.run(&Rm { who, name }),
            ConfigCommand::Get { who, name } => context.run(&Get { who, name }),
            ConfigCommand::Dump => context.run(&Dump {}),
            ConfigCommand::Ls => context.run(&Ls {}),
            ConfigCommand::Describe { name } => context.run(&Help { name }),
        }
    }
}
