//! The commands that change mirrors. One that names a pool goes on after a mirror has failed.

use super::Output;
use super::target::Target;
use crate::pairing::{PEER_TIMEOUT, Session};
use crate::peer::{self, Records, Settings};
use anyhow::{Context as _, Result, bail, ensure};
use nacre_admin::text::utc;
use nacre_client::{Cluster, ErrorCode, Pool};
use nacre_console::sentence;
use nacre_mirroring::{Connect, Link, Record, Role, Site, State, is_contention};
use serde_json::json;
use std::time::Duration;

const RETRY_PERIOD: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq)]
pub enum Change {
    Disable,
    Demote,
    Promote,
    Force,
    Resync,
}

pub async fn enable(cluster: &Cluster, target: &Target) -> Result<Output> {
    let mut settings = target.place().settings(cluster).await?;
    if target.is_whole() {
        settings.all = true;
        peer::configure(cluster, &settings).await?;
    } else {
        let (kind, namespace, name) = target.single()?;
        let site = settings.site(&cluster.pool(&settings.pool).await?, namespace);
        Box::pin(site.enable(kind, name)).await?;
    }
    let text = format!("Mirroring {}: see `nacre mirror status`.", target.name);
    Ok((json!({ "changed": [target.name] }), text))
}

impl Change {
    pub async fn apply_to_all(
        self,
        cluster: &Cluster,
        target: &Target,
        connect: Connect,
    ) -> Result<Output> {
        let mut settings = target.place().defaults(cluster).await?;
        let pool = cluster.pool(&settings.pool).await?;
        if !matches!(self, Change::Demote | Change::Force) {
            settings = peer::find(cluster, pool.name()).await?.map_or(settings, |it| it.settings);
        }
        if self == Change::Disable && std::mem::take(&mut settings.all) {
            let place = target.place();
            ensure!(
                target.is_whole(),
                "all of it is mirrored: first run `nacre mirror peer set {place} --only-enabled`"
            );
            peer::configure(cluster, &settings).await?;
        }
        let (mut records, mut failures) = match target.is_whole() {
            true => settings.records(&pool).await?,
            false => (target.records(&settings, &pool).await?, Vec::new()),
        };
        let mut session = None;
        if matches!(self, Change::Promote | Change::Resync) {
            // What the job has recorded may be enough.
            let warn = |error: &_| eprintln!("warning: {}", sentence(error));
            session = Session::to_peer(&pool, PEER_TIMEOUT).await.inspect_err(warn).ok().flatten();
        }
        let link = Link::new(settings.bytes_per_second);
        let (mut changed, mut lines) = (Vec::new(), Vec::new());
        if let Some(session) =
            session.as_ref().filter(|_| self == Change::Promote && target.is_whole())
        {
            let added = add_uncopied(&mut records, &settings, &pool, &session.pool).await;
            failures.extend(added.unwrap_or_else(|error| vec![sentence(&error)]));
        }
        for ((namespace, _), record) in &records {
            if target.is_whole() && !self.concerns(record) {
                continue;
            }
            let (site, path) = (
                settings.site(&pool, namespace).connecting(connect.clone()),
                settings.path(namespace, &record.name),
            );
            let peer = session.as_ref().map(|session| session.site(&settings, namespace));
            match Box::pin(self.apply(&site, &record.id, peer.as_ref(), &link)).await {
                Ok(result) => {
                    lines.push(format!("{path} {result}."));
                    changed.push(path);
                }
                Err(error) => failures.push(format!("{path}: {}", sentence(&error))),
            }
        }
        if !failures.is_empty() {
            bail!("{}", [failures, lines].concat().join("\n"));
        }
        lines.extend(changed.is_empty().then(|| "No mirror here needs that.".into()));
        Ok((json!({ "changed": changed }), lines.join("\n")))
    }

    fn concerns(self, record: &Record) -> bool {
        let is_sealed = matches!(record.role(), Role::Copy | Role::Demoted);
        match self {
            Change::Disable | Change::Demote => !is_sealed,
            Change::Promote | Change::Force => !record.is_primary(),
            Change::Resync => is_sealed,
        }
    }

    async fn apply(
        self,
        site: &Site,
        id: &str,
        peer: Option<&Site>,
        link: &Link,
    ) -> Result<String> {
        if let Some(peer) = peer {
            site.compare(id, peer).await?;
        }
        let result = match self {
            Change::Disable => site.disable(id).await.map(|()| "is no longer mirrored")?,
            Change::Demote => site.demote(id).await.map(|()| "is read-only here")?,
            Change::Promote => promote(site, id, peer, link).await.map(|()| "is the primary")?,
            Change::Force => {
                site.promote(id, true).await?;
                let time = utc(site.get(id).await?.synced_ms);
                return Ok(format!("is the primary. Both sites had the same data as of {time}"));
            }
            Change::Resync => {
                let is_split = site.get(id).await?.state() == State::SplitBrain;
                site.resync(id).await?;
                match is_split {
                    true => "will follow the peer, and keep its own data as a snapshot",
                    false => "has no split brain to decide, and stays as it is",
                }
            }
        };
        Ok(result.into())
    }
}

/// A mirror whose first copy has not begun has a record only on the peer. Returns what was left out.
async fn add_uncopied(
    records: &mut Records,
    settings: &Settings,
    pool: &Pool,
    peer: &Pool,
) -> Result<Vec<String>> {
    let (theirs, problems) = settings.records(peer).await.context("cannot read the peer")?;
    for (key, mut record) in theirs.into_iter().filter(|(_, it)| it.is_offered()) {
        if !key.0.is_empty() && !records.contains_key(&key) {
            pool.create_image_namespace(&key.0).await?;
        }
        record.set_role(Role::Copy);
        records.entry(key).or_insert(record);
    }
    Ok(problems.iter().map(|problem| format!("peer: {problem}")).collect())
}

/// It pulls the peer's last point itself, unless the job is doing that.
async fn promote(site: &Site, id: &str, peer: Option<&Site>, link: &Link) -> Result<()> {
    loop {
        let peer = match (site.promote(id, false).await, peer) {
            (Err(error), Some(peer)) if error.code == ErrorCode::TryAgain => peer,
            (result, _) => return Ok(result?),
        };
        match site.sync(id, peer, link).await {
            Err(error) if is_contention(&error) => tokio::time::sleep(RETRY_PERIOD).await,
            synced => synced?,
        }
    }
}
