//! `nacre s3 import`. Each imported version remembers its origin, so a run needs no other state: it
//! compares the versions of each key on both sides.

mod settings;
mod source;
mod versions;

use crate::listing::{Findings, Items, text};
use crate::run::{is_outage, open};
use anyhow::{Result, ensure};
use clap::Args;
use futures_util::{TryStreamExt as _, stream};
use nacre_bucket::{Bucket, BucketRecord, Error, REPLICATION, Store};
use nacre_client::Cluster;
use nacre_console::{Context, output};
use nacre_index::{Listing, Versioning};
use nacre_s3::archive::{Archive, SETTINGS};
use nacre_s3_client::{AccessArgs, Client, Entry, split_url};
use source::Source;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The setting that names the bucket's source.
const IMPORTED_FROM: &str = "imported-from";
/// Each transfer holds up to 16 MiB.
const KEYS_AT_ONCE: usize = 8;
/// Further kinds of omissions are counted together.
const KINDS_MAX: usize = 100;

#[derive(Args)]
pub struct ImportArgs {
    /// The bucket in the other store, as `https://HOST[:PORT]/BUCKET`.
    url: String,
    /// Account that owns the bucket here.
    #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT")]
    user: String,
    /// Name of the bucket here. Default: the same.
    #[arg(long)]
    bucket: Option<String>,
    /// Also delete the imported versions that the source no longer has.
    #[arg(long)]
    delete: bool,
    /// Do not look for new tags, locks and ACLs of versions that are already imported.
    #[arg(long)]
    skip_existing: bool,
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Default, serde::Serialize)]
struct Report {
    copied: u64,
    bytes: u64,
    updated: u64,
    unchanged: u64,
    deleted: u64,
    /// The keys, or the reason, for each kind of omission.
    not_carried: BTreeMap<String, Findings>,
    failed: Findings,
}

impl Report {
    fn text(&self) -> String {
        let Report { copied, bytes, updated, unchanged, deleted, .. } = self;
        let mut lines = self.failed.lines("failed");
        for (what, Findings { count, examples }) in &self.not_carried {
            let more = if *count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            lines += &format!("not carried: {what}: {}{more}\n", examples[0]);
        }
        format!(
            "{lines}{copied} versions copied ({} MiB), {updated} updated, {unchanged} unchanged, \
             {deleted} deleted",
            bytes >> 20
        )
    }
}

struct Import {
    args: ImportArgs,
    source: Source,
    archive: Archive,
    bucket: Bucket,
    /// All settings that could restrict a public ACL were carried.
    keeps_acls: bool,
    report: RefCell<Report>,
    progress: Box<dyn Fn(u64)>,
}

impl ImportArgs {
    pub fn run(self, context: &Context, pool: &str) -> Result<()> {
        let (endpoint, name, prefix) = split_url(&self.url)?;
        ensure!(
            prefix.is_empty(),
            "only a whole bucket can be imported: end the URL with '{name}'"
        );
        let client = Client::new(&self.access.config(&endpoint)?)?;
        let report = context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            nacre_s3::Server::spawn_deferred_work(store.clone());
            let source = Source::open(client, name).await?;
            let bar = output::progress::stream("import");
            let mut import = Import {
                bucket: self.claim(&store, &source).await?,
                args: self,
                source,
                archive: Archive::for_tenants(store),
                keeps_acls: true,
                report: RefCell::default(),
                progress: Box::new(move |bytes| bar.inc(bytes)),
            };
            import.settings().await?;
            if let Err(error) = import.all_keys().await {
                import.report.borrow_mut().failed.add(format!("stopped early: {error:#}"));
            }
            Ok(import.report.into_inner())
        })?;
        output::print(context.format, &serde_json::to_value(&report)?, |_| report.text());
        ensure!(
            report.failed.count == 0,
            "the import is incomplete: fix what failed, and repeat it"
        );
        Ok(())
    }

    /// The local bucket, which must be new, empty, or imported from the same source.
    async fn claim(&self, store: &Store, source: &Source) -> Result<Bucket> {
        let (name, user) = (self.bucket.as_ref().unwrap_or(&source.bucket), &self.user);
        Archive::check_name(name)?;
        ensure!(store.has_user(user).await?, "there is no account '{user}': create it first");
        let bucket = match store.create_bucket(name, user).await {
            Err(Error::BucketExists { owner, .. }) if owner == *user => store.bucket(name).await?,
            created => created?,
        };
        let url = self.url.trim_end_matches('/');
        if bucket.record.setting(IMPORTED_FROM) != Some(url) {
            ensure!(
                Items::new(&bucket, Listing::Versions, "", "").next().await?.is_none(),
                "bucket '{name}' has objects, and was not imported from this URL: add --bucket NEW"
            );
            for (setting, stored) in SETTINGS {
                ensure!(
                    Archive::is_protective(stored) || bucket.record.setting(stored).is_none(),
                    "the import would replace the setting '{setting}' of bucket '{name}': delete \
                     it, and set it again after the last run"
                );
            }
        }
        let edit = |record: &mut BucketRecord| {
            record.set(IMPORTED_FROM, Some(url.into()));
            let is_fixed = record.setting("object-lock").or(record.setting(REPLICATION)).is_some();
            if source.versioning != Versioning::Off && !is_fixed {
                record.versioning = source.versioning as i32;
            }
            true
        };
        bucket.change(edit).await?;
        Ok(bucket)
    }
}

impl Import {
    fn omit(&self, what: &str, detail: &str) {
        let kinds = &mut self.report.borrow_mut().not_carried;
        let what = if kinds.len() < KINDS_MAX || kinds.contains_key(what) { what } else { "other" };
        kinds.entry(what.into()).or_default().add(detail.into());
    }

    /// Records the failure of one key. An outage ends the run.
    async fn tolerate(&self, key: &str, result: Result<()>) -> Result<()> {
        match result {
            Err(error) if !is_outage(&error, &self.source.client, &self.source.bucket).await => {
                self.report.borrow_mut().failed.add(format!("{key:?}: {error:#}"));
                Ok(())
            }
            result => result,
        }
    }

    async fn all_keys(&self) -> Result<()> {
        let mut listing = self.source.keys("");
        let mut local = Items::new(&self.bucket, Listing::Versions, "", "");
        let mut done = String::new();
        while let Some(keys) = listing.next().await? {
            let Some(last) = keys.keys().next_back() else { continue };
            let import = |(key, entries): (String, Vec<Entry>)| async move {
                self.tolerate(&key, self.key(&key, entries).await).await
            };
            let all = stream::iter(keys.clone().into_iter().map(Ok));
            all.try_for_each_concurrent(KEYS_AT_ONCE, import).await?;
            while let Some(item) = local.next_if(|key| key <= last.as_bytes()).await? {
                if !keys.contains_key(&text(&item.name)) {
                    self.unlisted_key(text(&item.name), &mut done).await?;
                }
            }
        }
        while let Some(item) = local.next().await? {
            self.unlisted_key(text(&item.name), &mut done).await?;
        }
        Ok(())
    }

    /// Asks the source again, so that nothing is deleted because it sorts its keys differently.
    async fn unlisted_key(&self, key: String, done: &mut String) -> Result<()> {
        if key != *done {
            let entries = self.source.versions_of(&key).await?;
            self.tolerate(&key, self.key(&key, entries).await).await?;
            *done = key;
        }
        Ok(())
    }
}
