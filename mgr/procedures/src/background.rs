//! `nacre background`: shows, pauses and schedules the OSDs' background work.

use clap::Subcommand;
use nacre_admin::config::{Dump, Rm, Set, Settings};
use nacre_admin::osd_daemon::background::{Background, FullStatus};
use nacre_admin::text::{Table, utc};
use nacre_client::{Cluster, ErrorCode};
use nacre_console::{Context, output, times};
use nacre_net::clock::Clock;
use nacre_types::OsdId;
use serde_json::json;

const PAUSED_UNTIL: &str = "osd_background_paused_until";
const BEGIN_HOUR: &str = "osd_background_begin_hour";
const END_HOUR: &str = "osd_background_end_hour";
const PAUSE_SECONDS_MAX: u64 = 7 * 86_400;

#[derive(Subcommand)]
pub enum BackgroundCommand {
    /// Show what each OSD has yet to trim, remove, scrub and defragment.
    Status,
    /// Stop snapshot trimming, PG removal, rebalancing, rewriting and scheduled scrubs for a while.
    ///
    /// Recovery goes on, and so does work that frees a nearly full OSD or is overdue.
    Pause {
        /// How long, such as 2h. At most 7d.
        #[arg(long = "for", value_name = "DURATION")]
        #[arg(value_parser = times::seconds_in(1..=PAUSE_SECONDS_MAX, None))]
        seconds: u64,
    },
    /// End a pause early.
    Resume,
    /// Permit that work only during some hours of each day.
    Hours {
        /// Whole hours in UTC, such as 22-6 for 22:00 to 06:00, or `always`.
        #[arg(value_name = "BEGIN-END", value_parser = parse_hours)]
        hours: Hours,
    },
}

/// The first hour of work, and the first hour without. Equal hours mean all day.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hours(u64, u64);

fn parse_hours(text: &str) -> Result<Hours, &'static str> {
    if text == "always" {
        return Ok(Hours(0, 0));
    }
    let hour = |text: &str| {
        let digits = text.strip_suffix(":00").unwrap_or(text);
        digits.parse::<u64>().ok().filter(|hour| *hour <= 24)
    };
    match text.split_once('-').and_then(|(begin, end)| hour(begin).zip(hour(end))) {
        Some((0, 24)) => Ok(Hours(0, 0)),
        Some((begin, end)) if begin % 24 == end % 24 => {
            Err("the two hours must differ: `always` permits all day")
        }
        Some((begin, end)) => Ok(Hours(begin % 24, end % 24)),
        None => Err("write two whole hours from 0 to 24 in UTC, such as 22-6, or `always`"),
    }
}

impl BackgroundCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let (json, text) = context.with_cluster(async |cluster: Cluster| match self {
            BackgroundCommand::Status => status(&cluster).await,
            BackgroundCommand::Pause { seconds } => {
                let until = Clock::start().wall_ms().div_ceil(1000) + seconds;
                change(&cluster, &[(PAUSED_UNTIL, until)]).await?;
                let text = format!("background work is paused until {}", utc(until * 1000));
                Ok((json!({"paused_until_ms": until * 1000}), text))
            }
            BackgroundCommand::Resume => {
                change(&cluster, &[(PAUSED_UNTIL, 0)]).await?;
                Ok((json!({"paused_until_ms": 0}), "background work is not paused".into()))
            }
            BackgroundCommand::Hours { hours: Hours(begin, end) } => {
                change(&cluster, &[(BEGIN_HOUR, begin), (END_HOUR, end)]).await?;
                let text = match begin == end {
                    true => "background work may run all day".into(),
                    false => {
                        format!("background work may run from {begin:02}:00 to {end:02}:00 UTC")
                    }
                };
                Ok((json!({"begin_hour": begin, "end_hour": end}), text))
            }
        })?;
        output::print(context.format, &json, |_| text);
        Ok(())
    }
}

/// Changes settings for all OSDs. Zero is the default of each. It is not stored, because it would hide
/// a later value for `global`.
async fn change(cluster: &Cluster, settings: &[(&str, u64)]) -> anyhow::Result<()> {
    if settings.iter().any(|(_, value)| *value > 0) {
        let (answers, _) = nacre_explain::ask_osds(cluster, &FullStatus {}).await?;
        if let Some((osd, _)) = answers.iter().find(|(_, answer)| answer.background.is_none()) {
            anyhow::bail!("{osd} runs a release that would ignore this: upgrade all OSDs first");
        }
    }

    for &(name, value) in settings.iter().filter(|(_, value)| *value > 0) {
        let set = Set { who: "osd".into(), name: name.into(), value: value.to_string().into() };
        match cluster.ask(&set).await {
            Err(error) if error.code == ErrorCode::NotFound => {
                anyhow::bail!("the monitors run a release without this: upgrade them first")
            }
            result => result?,
        };
    }

    // A value for one OSD would hide the new one, and one for `global` would only mislead.
    let Settings::All(all) = cluster.ask(&Dump {}).await? else { return Ok(()) };
    for other in all {
        match settings.iter().find(|(name, _)| *name == other.name) {
            Some(_) if other.section != "osd" => {
                eprintln!("removing the value of {} for {}", other.name, other.section);
            }
            Some((_, 0)) => {}
            _ => continue,
        }
        cluster.ask(&Rm { who: other.section, name: other.name }).await?;
    }
    Ok(())
}

async fn status(cluster: &Cluster) -> anyhow::Result<(serde_json::Value, String)> {
    let (answers, asked) = nacre_explain::ask_osds(cluster, &FullStatus {}).await?;
    let (mut osds, mut silent) = (Vec::new(), asked.others);
    let mut table =
        Table::new(&["OSD", "STATE", "TRIMMING", "REMOVING", "SCRUBBING", "DEFRAGMENTING"]);
    for (osd, answer) in answers {
        let Some(work) = answer.background else {
            silent.push((osd, "its release does not report this".into()));
            continue;
        };
        table.row(row(osd, &work));
        let mut entry = serde_json::to_value(work)?;
        entry["osd"] = osd.0.into();
        osds.push(entry);
    }

    let mut text = table.render().trim_end().to_string();
    text.extend(silent.iter().map(|(osd, why)| format!("\n{osd}: {why}")));
    let silent: Vec<_> =
        silent.iter().map(|(osd, why)| json!({"osd": osd.0, "reason": why})).collect();
    Ok((json!({"osds": osds, "unanswered": silent}), text))
}

pub(crate) fn count_pgs(count: u64) -> String {
    if count == 1 { "1 PG".into() } else { format!("{count} PGs") }
}

fn row(osd: OsdId, work: &Background) -> [String; 6] {
    let unless_idle = |pgs: u64, text: String| if pgs == 0 { "-".into() } else { text };
    let Background { trimming_pgs, trimming_snaps, clones_trimmed, .. } = work;
    let trimming = format!(
        "{}, {trimming_snaps} snapshots left, {clones_trimmed} clones done",
        count_pgs(*trimming_pgs)
    );
    let removing = match (work.removing_pgs, work.removing_objects) {
        (pgs, 0) => count_pgs(pgs),
        (pgs, objects) => format!("{}, {objects} objects left", count_pgs(pgs)),
    };

    let scrub = work.scrubs.iter().max_by_key(|scrub| scrub.running).map(|scrub| {
        let kind = if scrub.deep { " deep" } else { "" };
        let state = if scrub.running { "" } else { ", suspended" };
        format!(
            "{}{kind}, {} of {} objects{state}",
            scrub.pgid.0, scrub.objects_done, scrub.objects
        )
    });
    [
        osd.to_string(),
        work.restriction.clone().unwrap_or_else(|| "permitted".into()),
        unless_idle(work.trimming_pgs, trimming),
        unless_idle(work.removing_pgs, removing),
        scrub.unwrap_or_else(|| "-".into()),
        unless_idle(work.defragmenting.pgs, format!("{} left", count_pgs(work.defragmenting.pgs))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impossible_hours_are_refused() {
        for (text, hours) in
            [("22-6", (22, 6)), ("01:00-05:00", (1, 5)), ("20-24", (20, 0)), ("0-24", (0, 0))]
        {
            assert_eq!(parse_hours(text), Ok(Hours(hours.0, hours.1)));
        }
        for text in ["", "22", "22-25", "6-6", "24-0", "22:30-06:00", "-1-5", "night"] {
            assert!(parse_hours(text).is_err(), "{text}");
        }
    }
}
