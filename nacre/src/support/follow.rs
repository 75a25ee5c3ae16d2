//! `nacre log --follow` and `nacre status --watch`. Both outlast a lost quorum, and with `--json`
//! print one object per line.

use crate::admin::Context;
use crate::output::{self, Format};
use nacre_admin::Answer as _;
use nacre_admin::follow::{Cursor, Event};
use nacre_admin::full_status::FullStatus;
use nacre_admin::status::{Level, LogLast, LogLine, LogLines};
use nacre_admin::text::utc;
use nacre_client::{Cluster, ErrorCode, OpError};
use serde_json::json;
use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

const LOG_PERIOD: Duration = Duration::from_millis(500);
/// After this long without a reply, the user is told.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);

pub fn log(context: &Context, backlog: &LogLast) -> anyhow::Result<()> {
    let least = backlog.level.map_or(Level::Debug, |level| level.0);
    let print = |line: LogLine| match context.format {
        _ if line.priority.0 < least => {}
        Format::Json => output::say(&json!(line).to_string()),
        Format::Human => output::say(&LogLines(vec![line]).text()),
    };
    context.with_cluster(async |cluster: Cluster| {
        // The backlog may be filtered or empty, so it does not tell where the log ends.
        let newest = cluster.ask(&LogLast { num: Some(1), level: None }).await?.0.pop();
        let mut cursor = newest.as_ref().map(Cursor::after).unwrap_or_default();
        let (end, backlog) = (cursor.request().seq, cluster.ask(backlog).await?.0);
        backlog.into_iter().filter(|line| line.seq <= end).for_each(print);
        cluster.set_timeout(Some(context.timeout.min(REPLY_TIMEOUT)));
        let mut is_waiting = false;
        loop {
            let before = cursor;
            let events = match next_lines(&cluster, &cursor).await {
                Ok(lines) => {
                    if std::mem::take(&mut is_waiting) {
                        eprintln!("nacre: the monitors reply again");
                    }
                    cursor.advance(lines)
                }
                Err(error) if error.code == ErrorCode::NotPermitted => return Err(error.into()),
                Err(error) => {
                    if !std::mem::replace(&mut is_waiting, true) {
                        eprintln!("nacre: waiting for the monitors: {error}");
                    }
                    Vec::new()
                }
            };
            for event in events {
                match event {
                    Event::Line(line) => print(line),
                    Event::Missed(count) => eprintln!("nacre: missed {count} log lines"),
                    Event::Reset => eprintln!(
                        "nacre: the monitors were recovered; showing their log from its start"
                    ),
                }
            }
            if cursor == before {
                cluster.sleep(LOG_PERIOD).await;
            }
        }
    })
}

async fn next_lines(cluster: &Cluster, cursor: &Cursor) -> Result<LogLines, OpError> {
    match cluster.ask(&cursor.request()).await {
        // The leader runs release 0.1.0.
        Err(error) if error.code == ErrorCode::InvalidArgument => {
            cluster.ask(&LogLast { num: Some(u64::MAX), level: None }).await
        }
        reply => reply,
    }
}

pub fn status(context: &Context, interval: Duration) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| {
        cluster.set_timeout(Some(context.timeout.min(REPLY_TIMEOUT)));
        loop {
            let (json, text) = match cluster.ask(&FullStatus {}).await {
                Ok(status) => (json!(status), status.text()),
                Err(error) if error.code == ErrorCode::NotPermitted => return Err(error.into()),
                Err(error) => {
                    (json!({"error": error.to_string()}), format!("status unknown: {error}"))
                }
            };
            if context.format == Format::Json {
                output::say(&json.to_string());
            } else {
                if std::io::stdout().is_terminal() {
                    std::io::stdout().write_all(b"\x1b[H\x1b[2J")?;
                }
                output::say(&format!("{} UTC\n{text}", utc(cluster.wall_ms())));
            }
            cluster.sleep(interval).await;
        }
    })
}
