//! Asking all OSDs that are up the same.

use crate::gather::{ASKED_MAX, Boxed, join};
use nacre_admin::osd_daemon::OsdCommand;
use nacre_client::{Cluster, ErrorCode, Result};
use nacre_types::OsdId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long one OSD has to answer: a slow one's answer is what is looked for.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

/// Who answered.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OsdsAsked {
    pub answered: Vec<OsdId>,
    /// Why not.
    pub others: Vec<(OsdId, String)>,
}

/// Returns the answers, and which OSDs gave none.
#[doc(hidden)]
pub async fn ask_osds<C: OsdCommand>(
    cluster: &Cluster,
    command: &C,
) -> Result<(BTreeMap<OsdId, C::Answer>, OsdsAsked)> {
    let map = cluster.osdmap().await?;
    let up: Vec<(OsdId, String)> = map
        .osds()
        .filter(|(_, info)| info.up)
        .map(|(osd, info)| (osd, info.address.clone()))
        .collect();
    let (mut answers, mut who) = (BTreeMap::new(), OsdsAsked::default());
    for some in up.chunks(ASKED_MAX) {
        let ask = |(osd, address): &(OsdId, String)| {
            Box::pin(ask_osd(cluster, *osd, address.clone(), command)) as Boxed<'_, _>
        };
        let answers_of_some = join(some.iter().map(ask).collect()).await;
        for ((osd, _), answer) in some.iter().zip(answers_of_some) {
            match answer {
                Ok(answer) => {
                    answers.insert(*osd, answer);
                    who.answered.push(*osd);
                }
                Err(reason) => who.others.push((*osd, reason)),
            }
        }
    }
    Ok((answers, who))
}

/// The answer, or why there is none.
async fn ask_osd<C: OsdCommand>(
    cluster: &Cluster,
    osd: OsdId,
    address: String,
    command: &C,
) -> std::result::Result<C::Answer, String> {
    let answer = cluster.ask_osd_at(osd, &address, command, ANSWER_WAIT).await;
    answer.map_err(|error| match error.code {
        ErrorCode::TimedOut => "it does not answer".to_string(),
        _ => error.message,
    })
}
