//! Restores the configuration. What the new cluster has stays, so each step can be repeated.

use super::{Configuration, crush_text, pools, settings, trees};
use crate::Source;
use crate::bucket::writable_store;
use crate::catalog::Manifest;
use crate::objects::tree_of;
use crate::session::Session;
use anyhow::{Context as _, Result, bail};
use nacre_admin::schedule::Target;
use nacre_admin::{Command as _, Word, auth, config, crush, erasure, fs, job, pool, schedule};
use nacre_client::fs::tree::Tree;
use nacre_client::{Cluster, ErrorCode};
use nacre_s3::archive::Archive;
use std::collections::BTreeMap;

/// The monitors maintain these options of a pool, or they are given when it is created.
const OWN_OPTIONS: [&str; 5] =
    ["client_level", "no_space", "shard_pool", "erasure", "erasure_rule"];

/// The ID of each tree in this cluster, or `None` if the backup has left the tree out.
type TreeIds = BTreeMap<Source, Option<u32>>;

impl Configuration {
    /// Creates all that data needs.
    pub async fn restore_before_data(&self, session: &Session) -> Result<()> {
        let cluster = &session.cluster;
        self.restore_settings(session).await?;
        for block in self.crush.split("\nrule ").skip(1) {
            let name = block.split_whitespace().next().unwrap_or_default();
            if let Err(error) = restore_rule(cluster, name, block).await {
                session.note(format!("the rule {name} does not fit this cluster's hosts: {error}"));
            }
        }
        for saved in &self.pools {
            let advice =
                || format!("cannot create the pool {}: create it yourself", saved.pool_name);
            create_pool(cluster, saved).await.with_context(advice)?;
        }
        for saved in &self.filesystems {
            let (name, metadata_pool) = (saved.name.clone(), Some(saved.metadata_pool.clone()));
            let create =
                fs::Create { name, metadata_pool, data_pool: saved.data_pools.first().cloned() };
            session.attempt(format!("fs:{}", saved.name), cluster.ask(&create).await);
        }
        cluster.latest_osdmap().await?;
        let epoch = cluster.ask(&fs::Status::default()).await?.epoch;
        if !self.filesystems.is_empty() {
            cluster
                .fsmap_after(nacre_types::Epoch(epoch.saturating_sub(1)), cluster.timeout())
                .await?;
        }
        for (pool, name) in &self.namespaces {
            cluster.pool(pool).await?.create_image_namespace(name).await?;
        }
        for (pool, accounts) in &self.s3_accounts {
            let archive = Archive::new(writable_store(cluster, pool).await?);
            let conflicts = archive.restore_accounts(&accounts.0).await;
            let conflicts = session.attempt(format!("the S3 accounts of pool {pool}"), conflicts);
            session.problems.borrow_mut().extend(conflicts.unwrap_or_default());
        }
        Ok(())
    }

    async fn restore_settings(&self, session: &Session) -> Result<()> {
        let present = settings(&session.cluster).await?;
        for config::Setting { name, value, section: who } in self.settings.clone() {
            let subject = format!("the setting {name}={value} of {who}");
            match present.iter().find(|one| one.name == name && one.section == who) {
                Some(one) if one.value == value => {}
                Some(one) => {
                    session.note(format!("{subject} is not restored: it is {} here", one.value))
                }
                None if who.contains('.') && !who.starts_with("client.") => {
                    session.note(format!("{subject} is not restored: that was another daemon"));
                }
                None => {
                    let set = config::Set { who, name, value: Word(value) };
                    session.attempt(subject, session.cluster.ask(&set).await);
                }
            }
        }
        Ok(())
    }

    /// Restores what refers to data, or would limit its restore.
    pub async fn restore_after_data(&self, session: &Session, manifest: &Manifest) -> Result<()> {
        let cluster = &session.cluster;
        for present in pools(cluster).await? {
            if let Some(saved) = self.pools.iter().find(|one| one.pool_name == present.pool_name) {
                restore_options(session, saved, &present).await;
            }
        }
        let is_left_out = |source: &Source| {
            manifest.gaps.contains(source) && !manifest.items.contains_key(source)
        };
        let left_out = self.trees.values().filter(|source| is_left_out(source));
        let mut ids = TreeIds::from_iter(left_out.map(|source| (source.clone(), None)));
        ids.extend(trees(cluster).await?.into_iter().map(|(id, source)| (source, Some(id))));
        for (source, _) in ids.iter().filter(|(_, id)| id.is_none()) {
            session.note(format!("no client's access to {source} is restored"));
        }
        for client in &self.clients {
            session.attempt(&client.entity, self.restore_client(session, client, &ids).await);
        }
        let present = cluster.ask(&schedule::Ls {}).await?.0;
        for (source, path, rules) in &self.schedules {
            if is_left_out(source) {
                session.note(format!("the schedule of {source} is not restored"));
                continue;
            }
            let restored =
                restore_schedule(cluster, source, path.as_deref(), rules, &present).await;
            session.attempt(format!("the schedule of {source}"), restored);
        }
        session
            .note("give each client a new credential file: `nacre auth get NAME -o FILE`".into());
        self.restore_jobs(session).await
    }

    async fn restore_client(
        &self,
        session: &Session,
        client: &auth::Entity,
        ids: &TreeIds,
    ) -> Result<()> {
        let (entity, mut caps) = (client.entity.clone(), client.caps.clone());
        if entity.to_string().starts_with("client.mirror-") {
            session.note(format!("{entity} is not restored: a mirror's peer needs a new token"));
            return Ok(());
        }
        for cap in caps.values_mut() {
            let grants = cap.split(", ").filter_map(|grant| self.translate(grant, ids).transpose());
            *cap = grants.collect::<Result<Vec<_>>>()?.join(", ");
        }
        match session.cluster.ask(&auth::GetOrCreate { entity, caps: Some(caps), csr: None }).await
        {
            Err(error) if error.code == ErrorCode::AlreadyExists => {
                session.note(format!("{} keeps the other caps that it has here", client.entity));
            }
            result => drop(result?),
        }
        Ok(())
    }

    /// A grant with a tree's old ID would open whichever tree has that ID now.
    fn translate(&self, grant: &str, ids: &TreeIds) -> Result<Option<String>> {
        let value = |key: &str| grant.split(' ').find_map(|word| word.strip_prefix(key));
        let has_files = |pool: &str| {
            let uses = |fs: &fs::FileSystem| {
                fs.metadata_pool == pool || fs.data_pools.iter().any(|one| one == pool)
            };
            self.filesystems.iter().any(uses)
        };
        if value("snap=").is_some() {
            return Ok(None);
        }
        let old = value("namespace=").and_then(tree_of);
        let Some(old) = old.filter(|_| value("pool=").is_none_or(has_files)) else {
            return Ok(Some(grant.into()));
        };
        let Some(source) = self.trees.get(&old) else { return Ok(None) };
        let new =
            ids.get(source).with_context(|| format!("it needs {source}, which is missing"))?;
        Ok(new
            .map(|new| grant.replace(&format!("namespace=fs{old}"), &format!("namespace=fs{new}"))))
    }

    /// Jobs come back paused, so that a drill does not write to the repositories of the original.
    async fn restore_jobs(&self, session: &Session) -> Result<()> {
        let present = session.cluster.ask(&job::Ls::default()).await?;
        for saved in self.jobs.iter().filter(|it| present.iter().all(|job| job.rules.id != it.id)) {
            let (id, mut add) = (&saved.id, saved.clone());
            add.paused = true;
            session.note(match id.kind {
                job::Kind::Backup | job::Kind::Verify => match session.cluster.ask(&add).await {
                    Ok(()) => format!("the job {id} is paused until `nacre job start {id}`"),
                    Err(error) => format!("the job {id} is not restored: {error}"),
                },
                _ => format!("the job {id} is not restored: set it up again"),
            });
        }
        Ok(())
    }
}

/// `block` is the text of the old map from the rule's name on.
async fn restore_rule(cluster: &Cluster, name: &str, block: &str) -> Result<()> {
    let present = cluster.ask(&crush::RuleDump::default()).await?.0;
    if present.iter().any(|rule| rule.rule_name == name) {
        return Ok(());
    }
    let id = present.iter().map(|rule| rule.rule_id + 1).max().unwrap_or(0);
    let lines = block.lines().skip(1).map(str::trim).take_while(|line| *line != "}");
    let body = Vec::from_iter(lines.filter(|line| !line.starts_with("id "))).join("\n");
    let text = format!("{}\nrule {name} {{\nid {id}\n{body}\n}}\n", crush_text(cluster).await?);
    cluster.command(crush::Set::default().to_json(), bytes::Bytes::from(text)).await?;
    Ok(())
}

async fn create_pool(cluster: &Cluster, saved: &pool::Pool) -> Result<()> {
    let pool = saved.pool_name.clone();
    if pools(cluster).await?.iter().all(|one| one.pool_name != pool) {
        let mut create = pool::Create { pool: pool.clone(), ..pool::Create::default() };
        (create.size, create.min_size) = (Some(saved.size), Some(saved.min_size));
        create.rule = saved.crush_rule_name.clone();
        create.pg_num = saved.options.get("pg_num_target").and_then(|count| count.parse().ok());
        let shard_rule = saved.options.get("erasure_rule").map(|it| erasure::ungrouped_rule(it));
        match saved.options.get("erasure").filter(|profile| *profile != "none") {
            Some(profile) => {
                let profile = erasure::setting(profile, shard_rule.map_or(1, |it| it.1));

                // A pool also shows a rule that its shards only follow. Naming it would end that.
                let shard_rule = shard_rule.map(|(base, _)| base.to_owned());
                let shard_rule = shard_rule.filter(|rule| Some(rule) != create.rule.as_ref());
                cluster.ask(&erasure::Create::new(create, profile, shard_rule)).await?
            }
            None => cluster.ask(&create).await?,
        };
    }
    for app in saved.application_metadata.clone() {
        cluster.ask(&pool::EnableApplication { pool: pool.clone(), app }).await?;
    }
    Ok(())
}

async fn restore_options(session: &Session, saved: &pool::Pool, present: &pool::Pool) {
    let pool = &saved.pool_name;
    for var in ["size", "min_size", "rule", "erasure"] {
        let [was, is] = [saved, present].map(|pool| pool.setting(var).unwrap_or_default());
        if was != is {
            session.note(format!("the pool {pool} keeps its {var} {is}, and had {was}"));
        }
    }
    let quotas = ["quota_max_bytes", "quota_max_objects"].map(String::from);
    for var in
        saved.options.keys().chain(&quotas).filter(|var| !OWN_OPTIONS.contains(&var.as_str()))
    {
        let [was, is] = [saved, present].map(|pool| pool.setting(var).unwrap_or_default());
        // A coded pool shows the defaults of these options as if they were set.
        let is_unset = is.is_null() || is == 0 || var.starts_with("erasure_");
        if was != is && is_unset && var != "pg_num_target" {
            let val = Word(was.as_str().map_or_else(|| was.to_string(), String::from));
            let set = pool::Set { pool: pool.clone(), var: var.clone(), val, yes: false };
            if let Err(error) = session.cluster.ask(&set).await {
                session.note(format!("the {var} {was} of pool {pool} is not restored: {error}"));
            }
        } else if was != is {
            session.note(format!("the pool {pool} keeps its {var} {is}, and had {was}"));
        }
    }
}

async fn restore_schedule(
    cluster: &Cluster,
    source: &Source,
    path: Option<&str>,
    rules: &schedule::Add,
    present: &[schedule::Schedule],
) -> Result<()> {
    let target = match source {
        Source::Image { pool, name } => {
            let pool = cluster.image_pool(pool).await?;
            let id = pool.image_info(name).await?.id;
            Target::Image { pool: pool.id().0, namespace: pool.namespace().into(), id }
        }
        Source::Tree { fs, subvolume } => {
            let tree = Tree::find(cluster, fs, subvolume.as_deref()).await?;
            match path {
                Some(path) => Target::directory(tree.id(), tree.directory(path).await?),
                None => Target::Subvolume { filesystem: fs.clone(), id: tree.id() },
            }
        }
        _ => bail!("it cannot have a schedule"),
    };
    if present.iter().all(|one| *one.rules.target != target) {
        cluster.ask(&schedule::Add { target: Word(target), ..rules.clone() }).await?;
    }
    Ok(())
}
