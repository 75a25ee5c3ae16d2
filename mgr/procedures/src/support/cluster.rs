//! The part of a support bundle that comes from the daemons. No request here returns a secret.

use super::bundle::Sink;
use anyhow::Context as _;
use futures_util::future::{join_all, join5};
use futures_util::stream::{self, StreamExt as _};
use nacre_admin::explain::Explain;
use nacre_admin::follow::LogFrom;
use nacre_admin::stale::StaleRead;
use nacre_admin::{
    Answer as _, Command, audit, auth, config, crash, crush, fs, mon, osd, pg, pool, status,
};
use nacre_client::Cluster;
use nacre_explain::{Question, explain, top};
use nacre_net::client::{Connection, connect};
use nacre_net::reactor::block_on;
use nacre_net::tls::{Credentials, MonAddress};
use nacre_types::PgId;
use nacre_wire::messages::CommandReply;
use serde_json::{Value, to_string_pretty};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

const OSDS_AT_ONCE: usize = 64;
/// Of the OSDs that are down, and of the states of PGs that are not clean.
const EXPLAINED_MAX: usize = 8;

struct Collector<'a> {
    sink: &'a Sink,
    cluster: Cluster,
    wait: Duration,
    has_quorum: bool,
}

/// `wait` is the timeout of one request.
pub(super) fn collect(sink: &Sink, credential_file: &Path, wait: Duration) -> anyhow::Result<()> {
    // With a followed file, every connection would try all monitors.
    let credentials = &Credentials::load(credential_file)?;
    block_on(async {
        let probes = credentials.monitors.iter().map(|mon| probe(sink, credentials, mon, wait));
        let connections: Vec<Connection> = join_all(probes).await.into_iter().flatten().collect();
        let quorums = join_all(
            connections
                .iter()
                .map(async |connection| connection.cluster().ask(&status::Fsid {}).await.is_ok()),
        );
        let in_quorum = quorums.await.iter().position(|&has_quorum| has_quorum);
        let chosen = connections.get(in_quorum.unwrap_or(0));
        let cluster = chosen.context("no monitor replied, so no other daemon was asked")?.cluster();
        let collector = Collector { sink, cluster, wait, has_quorum: in_quorum.is_some() };
        let source = match collector.has_quorum {
            true => "These files come from the leading monitor.\n",
            false => {
                "There was no quorum. These files come from one monitor, can be out of date, and have no PG statistics.\n"
            }
        };
        sink.add("cluster/source.txt", Ok(source.into()));
        join5(
            collector.maps(),
            collector.history(),
            collector.osds(),
            collector.causes(),
            collector.load(),
        )
        .await;
        join_all(connections.into_iter().map(Connection::shutdown)).await;
        Ok(())
    })?
}

/// Saves one monitor's own view, and returns the connection if it replied.
async fn probe(
    sink: &Sink,
    credentials: &Credentials,
    mon: &MonAddress,
    wait: Duration,
) -> Option<Connection> {
    let mut replied = None;
    let view = async {
        let only = Credentials { monitors: vec![mon.clone()], ..credentials.clone() };
        let connection = connect(only, wait).await?;
        let question = Explain { osds: Vec::new(), pgid: None, entity: None, local: true };
        let view = connection.cluster().ask(&question).await?;
        replied = Some(connection);
        anyhow::ensure!(view.mon == mon.name, "mon.{} replied instead", view.mon);
        Ok(to_string_pretty(&view)?)
    };
    sink.add(&format!("daemons/mon.{}.json", mon.name), view.await);
    replied
}

impl Collector<'_> {
    async fn reply(&self, question: &impl Command) -> anyhow::Result<CommandReply> {
        let json =
            if self.has_quorum { question.to_json() } else { StaleRead::of(question).to_json() };
        Ok(self.cluster.ask_monitors(&json, self.wait).await?)
    }

    async fn ask<C: Command>(&self, question: &C) -> anyhow::Result<C::Answer> {
        Ok(C::answer(&self.reply(question).await?.json)?)
    }

    async fn add(&self, name: &str, content: impl Future<Output = anyhow::Result<String>>) {
        self.sink.announce(name);
        self.sink.add(name, content.await);
    }

    /// As JSON if the name ends in `.json`, else as the command line prints it.
    async fn save(&self, name: &str, question: &impl Command) {
        let content = async {
            let answer = self.ask(question).await?;
            Ok(if name.ends_with(".json") { to_string_pretty(&answer)? } else { answer.text() })
        };
        self.add(&format!("cluster/{name}"), content).await;
    }

    async fn maps(&self) {
        self.save("status.txt", &nacre_admin::full_status::FullStatus {}).await;
        self.save("health.txt", &status::Health { detail: true }).await;
        self.save("versions.txt", &status::Versions {}).await;
        self.save("df.txt", &nacre_admin::erasure::FullDf::default()).await;
        self.save("monmap.json", &mon::Dump {}).await;
        self.save("osdmap.json", &osd::Dump { epoch: None }).await;
        self.save("fsmap.json", &fs::Status { name: None }).await;
        self.save("osd-tree.txt", &osd::Tree {}).await;
        self.save("osd-df.txt", &nacre_admin::space::FullOsdDf::default()).await;
        self.save("pools.txt", &pool::Ls { detail: true }).await;
        self.save("config.txt", &config::Dump {}).await;
        self.save("entities.txt", &auth::Ls {}).await;
        let crush =
            async { Ok(String::from_utf8(self.reply(&crush::Get {}).await?.output.into())?) };
        self.add("cluster/crush.txt", crush).await;
    }

    async fn history(&self) {
        self.add("cluster/log.txt", self.log()).await;
        self.save(
            "audit.txt",
            &audit::Ls { num: Some(audit::ENTRIES_MAX), ..audit::Ls::default() },
        )
        .await;
        let crashes = self.ask(&crash::Ls::default()).await;
        for crash in crashes.iter().flat_map(|crashes| crashes.0.iter().rev()) {
            let id = crash.report.crash_id.clone();
            self.save(&format!("crashes/{id}.txt"), &crash::Info { id }).await;
        }
        self.sink.add("cluster/crashes.txt", crashes.map(|crashes| crashes.text()));
    }

    /// Monitors of release 0.1.0 return only the newest lines.
    async fn log(&self) -> anyhow::Result<String> {
        let newest = self.ask(&status::LogLast { num: Some(u64::MAX), level: None }).await?;
        let (mut text, mut seq, end) =
            (String::new(), 1, newest.0.first().map_or(0, |line| line.seq));
        while seq < end {
            match self.ask(&LogFrom { seq }).await {
                Ok(mut page) => {
                    page.0.retain(|line| line.seq < end);
                    seq = page.0.last().map_or(end, |line| line.seq + 1);
                    text += &page.text();
                }
                Err(error) => {
                    text += &format!("(lines omitted: {error})\n");
                    break;
                }
            }
        }
        Ok(text + &newest.text())
    }

    /// Also those that are marked down: they may be running.
    async fn osds(&self) {
        let map = match self.cluster.osdmap().await {
            Ok(map) => map,
            Err(error) => return self.sink.add("daemons/osd.*", Err(error.into())),
        };
        let mut osds: Vec<_> = map.osds().filter(|(_, info)| info.booted).collect();
        osds.sort_by_key(|(_, info)| !info.up);
        osds.iter().for_each(|(id, _)| self.sink.announce(&format!("daemons/{id}.json")));
        let asking =
            stream::iter(osds).for_each_concurrent(OSDS_AT_ONCE, |(id, info)| async move {
                let content = async {
                    let mut replies: BTreeMap<&str, Value> = BTreeMap::new();
                    for command in ["status", "dump_ops", "explain"] {
                        let reply = self
                            .cluster
                            .osd_admin_at(id, &info.address, command, "{}", self.wait)
                            .await?;
                        replies.insert(command, serde_json::from_str(&reply.json)?);
                    }
                    Ok(to_string_pretty(&replies)?)
                };
                self.sink.add(&format!("daemons/{id}.json"), content.await);
            });
        asking.await;
    }

    /// Lists all PGs, and notes one of each state that is not clean.
    async fn pgs(&self, examples: &mut BTreeMap<String, PgId>) -> anyhow::Result<String> {
        let (mut text, mut after) = (String::new(), None);
        loop {
            let page = self.ask(&pg::Ls { after, ..pg::Ls::default() }).await?;
            text += &page.text();
            let unclean = page.pg_stats.into_iter().filter(|pg| pg.state != "active+clean");
            examples.extend(unclean.map(|pg| (pg.state, pg.pgid.0)));
            after = page.next_after;
            if after.is_none() {
                return Ok(text);
            }
        }
    }

    async fn causes(&self) {
        let mut examples = BTreeMap::new();
        self.add("cluster/pgs.txt", self.pgs(&mut examples)).await;
        let map = self.cluster.current_osdmap();
        let down = map.iter().flat_map(|map| map.osds()).filter(|(_, info)| !info.up);
        let osds = down.map(|(id, _)| (id.to_string(), Question::Osd(id)));
        let pgs = examples.into_values().map(|pg| (format!("pg.{pg}"), Question::Pg(pg)));
        let always = [("mon".into(), Question::Monitors), ("op".into(), Question::AnyOperation)];
        let questions = osds.take(EXPLAINED_MAX).chain(pgs.take(EXPLAINED_MAX)).chain(always);
        join_all(questions.map(|(name, question)| async move {
            let text = async { Ok(explain(&self.cluster, &question).await.to_string()) };
            self.add(&format!("explain/{name}.txt"), text).await;
        }))
        .await;
    }

    async fn load(&self) {
        tokio::join!(
            self.add("cluster/top.txt", async { Ok(top(&self.cluster).await?.to_string()) }),
            self.add("cluster/metrics.txt", nacre_telemetry::metrics::fetch(&self.cluster)),
        );
    }
}
