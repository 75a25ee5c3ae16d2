//! What administrators get of it: the records as they are, and who does how much.

use super::log::{RECORDS_MAX, Record};
use super::{Part, StageLog};
use nacre_admin::osd_daemon::stages::{
    ClientLoad, FileLoad, Load, MemberTimes, Sample, Samples, Stages,
};
use nacre_types::{ClientId, Instant, OsdId, PoolId, TAG_END};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rates are over so long, or as far back as the records reach.
const TOP_WINDOW: Duration = Duration::from_secs(10);
/// Clients and images told of, those with most operations.
const TOP_ROWS_MAX: usize = 256;

impl StageLog {
    /// The records of a pool and of one series if that is asked for, not older than `max_age_ms`.
    pub fn samples(&self, osd: OsdId, now: Instant, asked: &Stages) -> Samples {
        let wanted = self.records.iter().filter(|record| record.matches(now, asked));
        Samples { osd: osd.0, records: wanted.map(|record| record.sample(now)).collect() }
    }

    /// Who does how much, by client, pool and image.
    pub fn top(&self, osd: OsdId, now: Instant) -> Load {
        let window = self.window(now);
        let mut rows: BTreeMap<(ClientId, PoolId, &str), Row> = BTreeMap::new();
        for record in self.records.iter().filter(|record| now.since(record.at) <= window) {
            let key = (record.of.request.client, record.of.object.pool, record.series());
            rows.entry(key).or_default().add(record);
        }
        let mut rows: Vec<_> = rows.into_iter().collect();
        rows.sort_by_key(|(_, row)| std::cmp::Reverse(row.reads + row.writes));
        rows.truncate(TOP_ROWS_MAX);
        let rows = rows
            .into_iter()
            .map(|((client, pool, image), row)| row.load(client, pool, image))
            .collect();
        let files = self.file_loads(now, window);
        Load { osd: osd.0, window_ms: window.as_millis() as u64, rows, files }
    }

    /// The load by client and file. There are at most as many rows as records.
    fn file_loads(&self, now: Instant, window: Duration) -> Vec<FileLoad> {
        let mut rows: BTreeMap<(ClientId, PoolId, (u32, u64)), Row> = BTreeMap::new();
        for record in self.records.iter().filter(|record| now.since(record.at) <= window) {
            let Some(file) = record.file() else { continue };
            let key = (record.of.request.client, record.of.object.pool, file);
            rows.entry(key).or_default().add(record);
        }
        let loads = rows.into_iter().map(|((client, pool, (tree, ino)), row)| {
            let load = row.load(client, pool, "");
            FileLoad { tree, ino, instance: client.number, load }
        });
        loads.collect()
    }

    fn window(&self, now: Instant) -> Duration {
        match self.records.front() {
            Some(oldest) if self.records.len() >= RECORDS_MAX => {
                now.since(oldest.at).min(TOP_WINDOW)
            }
            _ => TOP_WINDOW,
        }
    }
}

impl Record {
    /// The tree and the inode, if the object is `INODE.GENERATION.INDEX` in a namespace `fsID`.
    fn file(&self) -> Option<(u32, u64)> {
        let tree = self.of.object.namespace.strip_prefix("fs")?.parse().ok()?;
        let ino = self.of.object.name.split(TAG_END).next()?.rsplit('.').nth(2)?;
        Some((tree, u64::from_str_radix(ino, 16).ok()?))
    }

    fn matches(&self, now: Instant, asked: &Stages) -> bool {
        asked.pool.is_none_or(|pool| self.of.object.pool == PoolId(pool))
            && (asked.series.is_empty() || self.series() == asked.series)
            && self.of.object.name.starts_with(&asked.prefix)
            && asked.max_age_ms.is_none_or(|ms| now.since(self.at) <= Duration::from_millis(ms))
    }

    fn sample(&self, now: Instant) -> Sample {
        let spent = Part::ALL.into_iter().zip(self.spent_ns).filter(|(_, ns)| *ns > 0);
        let mut stages: BTreeMap<String, u64> =
            spent.map(|(part, ns)| (part.name().to_string(), ns)).collect();
        // `why-slow` shows a stage that it does not know by its name.
        if let Some(limit) = &self.limit
            && let Some(ns) = stages.remove(Part::Limit.name())
        {
            stages.insert(limit.clone(), ns);
        }
        if let (Some(client), Some(network_ns)) = (&self.client, self.network_ns()) {
            let told = [
                ("client_queue", client.queue_ns),
                ("retries", client.retries_ns),
                ("network", network_ns),
            ];
            stages.extend(told.map(|(name, ns)| (name.to_string(), ns)));
        }
        let members = self.members.iter().map(|member| MemberTimes {
            osd: member.osd.0,
            total_ns: member.total_ns,
            queue_ns: member.own.queue_ns,
            write_ns: member.own.write_ns,
            flush_ns: member.own.flush_ns,
        });
        Sample {
            age_ms: now.since(self.at).as_millis() as u64,
            request: self.of.request.to_string(),
            entity: self.of.entity.to_string(),
            object: self.of.object.name.clone(),
            write: self.of.write,
            bytes: self.of.bytes,
            weight: self.weight.into(),
            osd_ns: self.osd_ns,
            total_ns: self.client.as_ref().map(|client| client.total_ns),
            stages,
            members: members.collect(),
        }
    }
}

#[derive(Default)]
struct Row {
    entity: String,
    reads: u64,
    writes: u64,
    read_bytes: u64,
    written_bytes: u64,
    /// Sums over the operations it stands for; the client's over those of which it is known.
    osd_ns: u128,
    client_ns: u128,
    told: u64,
}

impl Row {
    fn add(&mut self, record: &Record) {
        let weight = u64::from(record.weight);
        if self.entity.is_empty() {
            self.entity = record.of.entity.to_string();
        }
        let (ops, bytes) = match record.of.write {
            true => (&mut self.writes, &mut self.written_bytes),
            false => (&mut self.reads, &mut self.read_bytes),
        };
        *ops += weight;
        *bytes = bytes.saturating_add(record.of.bytes.saturating_mul(weight));
        self.osd_ns += u128::from(record.osd_ns) * u128::from(weight);
        if let Some(client) = &record.client {
            self.client_ns += u128::from(client.total_ns) * u128::from(weight);
            self.told += weight;
        }
    }

    fn load(self, client: ClientId, pool: PoolId, image: &str) -> ClientLoad {
        let mean = |sum: u128, count: u64| sum.checked_div(count.into()).map(|ns| ns as u64);
        ClientLoad {
            client: client.to_string(),
            entity: self.entity,
            pool: pool.0,
            image: image.into(),
            reads: self.reads,
            writes: self.writes,
            read_bytes: self.read_bytes,
            written_bytes: self.written_bytes,
            osd_ns: mean(self.osd_ns, self.reads + self.writes),
            client_ns: mean(self.client_ns, self.told),
        }
    }
}
