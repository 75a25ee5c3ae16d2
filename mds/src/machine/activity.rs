//! Counts recent requests by client and by inode, for `nacre top`.

use super::admin::Caller;
use super::naming::Subject;
use super::{Effect, Mds};
use nacre_admin::fs_clients::File;
use nacre_admin::fs_inspect::{Activity, ClientActivity, TOP_INODES_MAX};
use nacre_admin::text::printable;
use nacre_types::{Instant, Outbox};
use nacre_wire::ErrorCode;
use nacre_wire::messages::FsOp;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A report covers the present period and the one before.
const PERIOD_NS: u64 = 5_000_000_000;
/// The inodes that are counted in one period. At the limit, the less busy half is dropped.
const INODES_MAX: usize = 512;
const BUSIEST_INODES: usize = 20;
const CLIENTS_MAX: usize = 1_000;

#[derive(Debug, Default)]
struct Period {
    number: u64,
    clients: BTreeMap<u64, u64>,
    inodes: BTreeMap<u64, u64>,
}

/// The two latest periods, by the parity of their numbers.
#[derive(Debug, Default)]
pub(super) struct RequestCounts([Period; 2]);

impl RequestCounts {
    pub(super) fn count(&mut self, now: Instant, session: u64, op: &FsOp) {
        let number = now.0 / PERIOD_NS;
        let period = &mut self.0[(number % 2) as usize];
        if period.number != number {
            *period = Period { number, ..Period::default() };
        }
        *period.clients.entry(session).or_default() += 1;
        let Some(ino) = subject(op) else { return };
        if period.inodes.len() >= INODES_MAX {
            period.inodes = busiest(&period.inodes, INODES_MAX / 2);
        }
        *period.inodes.entry(ino).or_default() += 1;
    }

    fn sum(&self, now: Instant, of: fn(&Period) -> &BTreeMap<u64, u64>) -> BTreeMap<u64, u64> {
        let mut sums = BTreeMap::new();
        let recent = self.0.iter().filter(|period| period.number + 1 >= now.0 / PERIOD_NS);
        for (&key, count) in recent.flat_map(of) {
            *sums.entry(key).or_default() += count;
        }
        sums
    }
}

fn busiest(counts: &BTreeMap<u64, u64>, limit: usize) -> BTreeMap<u64, u64> {
    let mut all: Vec<(u64, u64)> = counts.iter().map(|(&key, &count)| (key, count)).collect();
    all.sort_by_key(|&(_, count)| Reverse(count));
    all.into_iter().take(limit).collect()
}

/// The inode that a request is about. A request for a name counts for its directory.
pub(super) fn subject(op: &FsOp) -> Option<u64> {
    Some(match op {
        FsOp::Look(look) | FsOp::GetXattrs(look) | FsOp::Delegate(look) => look.ino,
        FsOp::Queued(queued) => queued.parent().unwrap_or(queued.ino),
        FsOp::Lookup(at) => at.parent,
        FsOp::List(list) => list.ino,
        FsOp::Make(make) | FsOp::MakeUnnamed(make) => make.at.parent,
        FsOp::Link(link) => link.to.parent,
        FsOp::Remove(remove) => remove.at.parent,
        FsOp::Rename(rename) => rename.from.parent,
        FsOp::Change(change) => change.ino,
        FsOp::Hold(want) => want.ino,
        FsOp::Extend(extend) => extend.ino,
        FsOp::Written(written) => written.ino,
        FsOp::Growing(growth) => growth.ino,
        FsOp::SetXattr(set) => set.ino,
        FsOp::Give(give) => give.ino,
        FsOp::Lock(locking) => locking.lock.ino,
        FsOp::TestLock(lock) => lock.ino,
        _ => return None,
    })
}

impl Mds {
    pub(super) fn report_activity(
        &mut self,
        caller: Caller,
        named: &[u64],
        out: &mut Outbox<Effect>,
    ) {
        if named.len() > TOP_INODES_MAX {
            let text = format!("`top` takes at most {TOP_INODES_MAX} inodes");
            return caller.refuse(ErrorCode::InvalidArgument, &text, out);
        }
        let by_client = self.activity.sum(self.now, |period| &period.clients);
        let clients = self.sessions.iter().map(|(&id, session)| ClientActivity {
            id,
            entity: session.entity.to_string(),
            instance: session.client,
            mount: printable(&session.place, 256),
            requests: by_client.get(&id).copied().unwrap_or(0),
        });
        let mut clients: Vec<ClientActivity> = clients.collect();
        clients.sort_by_key(|client| Reverse(client.requests));
        clients.truncate(CLIENTS_MAX);
        let by_inode = self.activity.sum(self.now, |period| &period.inodes);
        let mut files = busiest(&by_inode, BUSIEST_INODES);
        files.extend(named.iter().map(|ino| (*ino, by_inode.get(ino).copied().unwrap_or(0))));
        let files = files.into_iter().map(|(ino, count)| (File { ino, path: None }, count));
        let window_ms = (PERIOD_NS + self.now.0 % PERIOD_NS) / 1_000_000;
        let activity = Activity { window_ms, clients, files: files.collect() };
        self.name_files(Subject::Activity(caller, activity), out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_wire::messages::FsLook;

    #[test]
    fn a_busy_inode_stands_out_among_many_and_is_forgotten_later() {
        let (mut counts, now) = (RequestCounts::default(), Instant::from_millis(6_000));
        for ino in (10..5_010).flat_map(|ino| [ino, 9_999]) {
            counts.count(now, 1, &FsOp::Look(FsLook { ino }));
        }
        let at = |ms| counts.sum(Instant::from_millis(ms), |period| &period.inodes);
        assert!(at(14_000).len() <= INODES_MAX);
        assert_eq!(busiest(&at(14_000), 1), BTreeMap::from([(9_999, 5_000)]));
        assert!(at(15_000).is_empty());
    }
}
