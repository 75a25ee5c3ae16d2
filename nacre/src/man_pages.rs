//! `nacre man-pages`: one man page for each command, from its help text.

use anyhow::Context as _;
use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use std::path::{Path, PathBuf};

#[derive(Args)]
pub struct ManPagesArgs {
    /// Directory for the pages. It is created if necessary.
    dir: PathBuf,
}

impl ManPagesArgs {
    pub fn run(self) -> anyhow::Result<()> {
        let root = crate::help::documented(|root| root.disable_help_subcommand(true));
        std::fs::create_dir_all(&self.dir)
            .and_then(|()| write_pages(&root, &self.dir))
            .with_context(|| format!("cannot write man pages to {}", self.dir.display()))
    }
}

fn write_pages(command: &Command, dir: &Path) -> std::io::Result<()> {
    let man = Man::new(command.clone().after_help(None).version(None))
        .date(concat!("Version ", env!("CARGO_PKG_VERSION")))
        .source("Nacre")
        .manual("Nacre Manual");
    let mut page = Vec::new();
    man.render(&mut page)?;
    // The library would fill the examples into one paragraph.
    if let Some(text) = command.get_after_help().map(ToString::to_string) {
        let examples = text.strip_prefix("Examples:\n");
        let mut section = Roff::new();
        section.control("SH", [examples.map_or("NOTES", |_| "EXAMPLES")]).control("nf", []);
        for line in examples.unwrap_or(&text).lines() {
            section.text([roman(line.strip_prefix("  ").unwrap_or(line))]);
        }
        section.control("fi", []).to_writer(&mut page)?;
    }
    std::fs::write(dir.join(man.get_filename()), page)?;
    let mut visible = command.get_subcommands().filter(|child| !child.is_hide_set());
    visible.try_for_each(|child| write_pages(child, dir))
}
