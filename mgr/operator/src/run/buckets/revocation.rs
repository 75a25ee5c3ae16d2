//! Revokes what a bucket claim may no longer have. It goes by the operator's records, because a
//! tenant can break a claim, hide it from the operator, or delete it without its finalizer.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::Result;
use serde_json::Value;

use super::claims::{self, CLAIM, RECORD};
use super::{CHECK_PERIOD, RETRY_PERIOD, TIME_MAX, key, report, uid};
use crate::run::api::text;
use crate::run::round::Round;
use crate::run::users::{key_id, revoke_key};
use crate::run::watch::Mirror;

#[derive(Default)]
pub struct Sweep {
    next: Option<Instant>,
    /// The servers that webhooks could name when the last pass began.
    allowed: Vec<String>,
    /// The records that the present pass has yet to visit.
    due: Vec<Value>,
    /// The last failure that was reported for each record, by UID.
    failures: BTreeMap<String, String>,
}

fn claim_of(record: &Value) -> [String; 2] {
    ["namespace", "name"].map(|it| text(&record["spec"]["claimRef"][it]).to_owned())
}

fn has_limited_webhooks(round: &Round<'_>, record: &Value) -> bool {
    record["spec"]["additionalState"]["hadNotifications"] == "true"
        && claim_of(record)[0] != round.context.namespace
}

async fn revoke(round: &Round<'_>, record: &Value) -> Result<()> {
    let (state, [namespace, name]) = (&record["spec"]["additionalState"], claim_of(record));
    let store = round.open_store(text(&state["objectStoreName"])).await?;
    let (account, allowed) = (text(&state["account"]), &round.spec.allowed_topic_endpoints);
    if has_limited_webhooks(round, record) {
        round.administration.remove_webhooks(&store, account, allowed).await?;
    }
    // The bucket stays, because the claim may be restored. It then gets a new key.
    let claim = round.objects.kubernetes.within(&namespace).get(CLAIM, &name).await?;
    if !claim.is_some_and(|claim| claims::is_bound_to(&claim, record)) {
        revoke_key(&store, &key_id(account)).await?;
    }
    Ok(())
}

impl Sweep {
    /// A released record is left out, because its release has revoked everything.
    async fn begin(&mut self, claims: &Mirror, round: &Round<'_>) -> Result<()> {
        let (mut listed, mut due) = (BTreeMap::new(), Vec::new());
        claims.visit(&mut |claim| _ = listed.insert(key(&claim), claims::identity(&claim)))?;
        let mut read = |record: &Value| {
            let claim = listed.get(&claim_of(record));
            let is_bound = claim.is_some_and(|claim| claims::is_bound_to(claim, record));
            if claims::dependent(record).is_some()
                && (!is_bound || has_limited_webhooks(round, record))
            {
                due.push(super::reduce(record));
            }
        };
        let all = round.objects.kubernetes.within("");
        all.list(RECORD, &claims::selector(round), &mut read).await?;
        self.failures.retain(|failed, _| due.iter().any(|record| uid(record) == failed));
        self.allowed.clone_from(&round.spec.allowed_topic_endpoints);
        (self.next, self.due) = (Some(Instant::now() + CHECK_PERIOD), due);
        Ok(())
    }

    /// Returns whether work is left for the next round. A record that fails gets an event, and does
    /// not hold up the others.
    pub async fn advance(&mut self, claims: &Mirror, round: &Round<'_>) -> Result<bool> {
        let began = Instant::now();
        if self.allowed != round.spec.allowed_topic_endpoints
            || (self.due.is_empty() && self.next.is_none_or(|at| at < began))
        {
            self.begin(claims, round).await?;
        }
        while let Some(record) = self.due.pop() {
            if let Err(error) = revoke(round, &record).await {
                self.next = Some(Instant::now() + RETRY_PERIOD);
                let message = format!("cannot revoke its claim's key or webhooks: {error:#}");
                let old = self.failures.insert(uid(&record).into(), message.clone());
                if old.as_ref() != Some(&message) {
                    report(&round.objects.kubernetes, RECORD, &record, &message).await;
                }
            } else {
                self.failures.remove(uid(&record));
            }
            if began.elapsed() > TIME_MAX {
                break;
            }
        }
        Ok(!self.due.is_empty() || !self.failures.is_empty())
    }
}
