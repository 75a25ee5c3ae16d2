//! The commands that change mirrors. One that names a pool goes on after a mirror has failed.

use super::Output;
use super::target::Target;
use crate::pairing::{PEER_TIMEOUT, Session};
use crate::peer::{self, Records, Settings};
use anyhow::{Context as _, Result, bail, ensure};
use nacre_admin::text::utc;
use nacre_client::{Cluster, ErrorCode, Pool, if_found};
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
        let stored = match peer::find(cluster, pool.name()).await {
            // These need no right to read the job.
            Err(error) if matches!(self, Change::Demote | Change::Force) => {
                eprintln!("warning: cannot read the pool's settings: {}", sentence(&error));
                None
            }
            found => found?,
        };
        let has_job = stored.is_some();
        settings = stored.map_or(settings, |it| it.settings);
        let (mut changed, mut lines, mut failures) = (Vec::new(), Vec::new(), Vec::new());
        if self == Change::Demote && target.is_whole() {
            match Box::pin(enroll(&settings, &pool)).await {
                Ok(left) => lines = left,
                Err(error) => failures.push(sentence(&error)),
            }
        }
        if self == Change::Disable && std::mem::take(&mut settings.all) {
            let place = target.place();
            ensure!(
                target.is_whole(),
                "all of it is mirrored: first run `nacre mirror peer set {place} --only-enabled`"
            );
            peer::configure(cluster, &settings).await?;
        }
        let (mut records, problems) = match target.is_whole() {
            true => settings.records(&pool).await?,
            false => (target.records(&settings, &pool).await?, Vec::new()),
        };
        failures.extend(problems);
        let mut session = None;
        if matches!(self, Change::Promote | Change::Resync) {
            // What the job has recorded may be enough.
            let warn = |error: &_| eprintln!("warning: {}", sentence(error));
            session = Session::to_peer(&pool, PEER_TIMEOUT).await.inspect_err(warn).ok().flatten();
        }
        let link = Link::new(settings.bytes_per_second);
        if let Some(session) =
            session.as_ref().filter(|_| self == Change::Promote && target.is_whole())
        {
            let added = add_uncopied(&mut records, &settings, &pool, &session.pool).await;
            failures.extend(added.unwrap_or_else(|error| vec![sentence(&error)]));
        }
        let takes_over = matches!(self, Change::Promote | Change::Force) && target.is_whole();
        for ((namespace, _), record) in &records {
            if target.is_whole() && !self.concerns(record) {
                continue;
            }
            let site = settings.site_keeping_scope(&pool, namespace).connecting(connect.clone());
            let site = if has_job && !takes_over { site.pool_wide(settings.all) } else { site };
            let path = settings.path(namespace, &record.name);
            let peer = session.as_ref().map(|session| session.site(&settings, namespace));
            let work = async {
                if let Some(peer) = &peer {
                    site.compare(&record.id, peer).await?;
                }
                // This comes first, because a repeated command skips what is promoted already.
                let widens = takes_over && has_job && record.is_pool_wide && !settings.all;
                if widens && self.may_promote(&site.get(&record.id).await?) {
                    settings.all = true;
                    match peer::configure(cluster, &settings).await {
                        Ok(()) => {
                            lines.push(format!("All of {} is mirrored from here.", target.name))
                        }
                        Err(error) => failures
                            .push(format!("{}: run `nacre mirror enable`", sentence(&error))),
                    }
                }
                self.apply(&site, &record.id, peer.as_ref(), &link).await
            };
            match Box::pin(work).await {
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

    fn may_promote(self, record: &Record) -> bool {
        self == Change::Force && !record.points.is_empty()
            || record.role() == Role::Copy
                && matches!(record.state(), State::Finishing | State::Promotable)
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

/// Enables what the job of a wholly mirrored pool has not yet seen. In another, it names that.
async fn enroll(settings: &Settings, pool: &Pool) -> Result<Vec<String>> {
    let mut left = Vec::new();
    for namespace in settings.namespaces(pool).await? {
        let site = settings.site(pool, &namespace);
        for (kind, name) in site.unmirrored(&site.list_readable().await?.0).await? {
            let path = settings.path(&namespace, &name);
            match settings.all {
                true => if_found(site.enable(kind, &name).await).context(path).map(drop)?,
                false => left.push(format!("{path} is not mirrored, and stays here.")),
            }
        }
    }
    Ok(left)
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
        let is_pool_wide = record.is_pool_wide;
        records.entry(key).or_insert(record).is_pool_wide = is_pool_wide;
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
