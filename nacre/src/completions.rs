//! Shell completion. The script of `nacre completions` calls this program back for candidates, with
//! `NACRE_COMPLETE` set to the shell's name.

mod names;

use crate::cli::Cli;
use clap::{Args, Command, CommandFactory as _, ValueEnum};
use clap_complete::env::{Bash, EnvCompleter, Fish, Zsh};
use clap_complete::{ArgValueCompleter, CompleteEnv};
use names::Kind;
use std::ffi::OsStr;
use std::io::Write as _;

const VARIABLE: &str = "NACRE_COMPLETE";
/// zsh loads a file of `$fpath` at the first Tab, and expects it to complete that word too.
const ZSH_AUTOLOAD: &str = r#"if [[ $funcstack[1] == _nacre ]]; then "$_comps[nacre]" "$@"; fi"#;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

#[derive(Args)]
pub struct CompletionsArgs {
    /// Shell to print the script for.
    shell: Shell,
}

impl CompletionsArgs {
    pub fn run(self) -> anyhow::Result<()> {
        let completer: &dyn EnvCompleter = match self.shell {
            Shell::Bash => &Bash,
            Shell::Zsh => &Zsh,
            Shell::Fish => &Fish,
        };
        let mut out = std::io::stdout().lock();
        completer.write_registration(VARIABLE, "nacre", "nacre", "nacre", &mut out)?;
        if self.shell == Shell::Zsh {
            writeln!(out, "{ZSH_AUTOLOAD}")?;
        }
        Ok(())
    }
}

/// Prints the candidates and exits, if a completion script has started this process.
pub fn complete_if_requested() {
    CompleteEnv::with_factory(|| with_names(Cli::command())).var(VARIABLE).complete();
}

/// Adds the cluster's names to the arguments of a command and its subcommands.
fn with_names(command: Command) -> Command {
    command.mut_subcommands(with_names).mut_args(|arg| {
        let kind = match arg.get_id().as_str() {
            _ if !arg.get_action().takes_values() => return arg,
            "pool" | "data_pool" | "metadata_pool" => Kind::Pool,
            "image" | "images" | "snapshot" | "snapshots" => Kind::Image,
            "osd" => Kind::Osd,
            // The option `--osds` is a count.
            "osds" if arg.is_positional() => Kind::Osd,
            _ => return arg,
        };
        arg.add(ArgValueCompleter::new(move |typed: &OsStr| names::complete(kind, typed)))
    })
}
