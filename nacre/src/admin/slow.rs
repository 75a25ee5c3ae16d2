//! `nacre why-slow` and `nacre top`: where the time of operations goes, and who does how many.

use super::Context;
use crate::output::{self, Format};
use clap::Args;
use nacre_client::Cluster;
use nacre_console::times;
use nacre_explain::{top_with_files, why_slow};
use std::io::{IsTerminal, Write as _};
use std::time::Duration;

#[derive(Args)]
pub struct WhySlowArgs {
    /// POOL, or POOL/IMAGE for one image.
    what: String,
    /// Include only operations that completed within this time. A bare number means seconds.
    #[arg(
        long = "duration",
        visible_alias = "seconds",
        default_value = "10m",
        value_name = "DURATION"
    )]
    #[arg(value_parser = times::seconds_in(1..=86_400, Some(times::SECONDS)))]
    seconds: u64,
}

#[derive(Args)]
pub struct TopArgs {
    /// Print one report and exit.
    #[arg(long)]
    once: bool,
    /// Time between updates. A bare number means seconds.
    #[arg(long, default_value = "2s", value_name = "DURATION")]
    #[arg(value_parser = times::seconds_in(1..=3600, Some(times::SECONDS)))]
    interval: u64,
}

impl WhySlowArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let (pool, image) = match self.what.split_once('/') {
            Some((pool, image)) => (pool, Some(image)),
            None => (self.what.as_str(), None),
        };
        let named =
            !pool.is_empty() && image.is_none_or(|image| !image.is_empty() && !image.contains('@'));
        anyhow::ensure!(named, "write POOL or POOL/IMAGE, not '{}'", self.what);
        let window = Duration::from_secs(self.seconds);
        let slowness = context.with_cluster(async |cluster: Cluster| {
            Ok(why_slow(&cluster, pool, image, window).await?)
        })?;
        output::print(context.format, &slowness.to_json(), |_| slowness.to_string());
        Ok(())
    }
}

impl TopArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let pause = Duration::from_secs(self.interval);
        let redraws =
            !self.once && context.format == Format::Human && std::io::stdout().is_terminal();
        context.with_cluster(async |cluster: Cluster| {
            loop {
                let (now, files) = top_with_files(&cluster).await?;
                let mut json = now.to_json();
                json["filesystems"] = serde_json::to_value(&files)?;
                if redraws {
                    // Home, and the screen cleared. Whoever does not see it does not see the rest
                    // either.
                    let _ = std::io::stdout().write_all(b"\x1b[H\x1b[2J");
                }
                output::print(context.format, &json, |_| format!("{now}{files}"));
                if self.once {
                    return Ok(());
                }
                cluster.sleep(pause).await;
            }
        })
    }
}
