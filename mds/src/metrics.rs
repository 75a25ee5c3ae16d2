//! What a metadata server counts, over all its file systems.

use crate::event::{Event, Task};
use crate::machine::Mds;
use nacre_metrics::{Samples, table};
use nacre_wire::Message;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The counters of one instance of a server.
#[derive(Default)]
pub struct Metrics {
    requests: Cell<u64>,
    reads: Cell<u64>,
    writes: Cell<u64>,
    served: RefCell<BTreeMap<u32, Served>>,
}

struct Served {
    name: String,
    sessions: usize,
    caps: usize,
    inodes: usize,
    cache_bytes: usize,
}

impl Metrics {
    pub(crate) fn count_event(&self, event: &Event) {
        if let Event::Received { message: Message::FsRequest(_), .. } = event {
            self.requests.update(|count| count + 1);
        }
    }

    pub(crate) fn count_task(&self, task: &Task) {
        if task.is_metadata_write() {
            self.writes.update(|count| count + 1);
        } else if let Task::ReadHead | Task::Load(_) | Task::ReadJournal(_) = task {
            self.reads.update(|count| count + 1);
        }
    }

    pub(crate) fn update(&self, fs: u32, name: &str, mds: &Mds) {
        let clients = mds.clients();
        let (sessions, caps) = (clients.len(), clients.iter().map(|(.., caps)| caps).sum());
        let (inodes, cache_bytes) = (mds.cache().inode_rows(), mds.cache().cache_bytes());
        let served = Served { name: name.into(), sessions, caps, inodes, cache_bytes };
        self.served.borrow_mut().insert(fs, served);
    }

    pub(crate) fn forget(&self, fs: u32) {
        self.served.borrow_mut().remove(&fs);
    }

    /// Adds the present values.
    pub fn collect(&self, samples: &mut Samples) {
        samples.add_u64(table::ceph_mds_server_handle_client_request, &[], self.requests.get());
        samples.add_u64(table::ceph_objecter_op_r, &[], self.reads.get());
        samples.add_u64(table::ceph_objecter_op_w, &[], self.writes.get());
        for Served { name, sessions, caps, inodes, cache_bytes } in self.served.borrow().values() {
            samples.add(table::nacre_mds_sessions, &[name], *sessions as f64);
            samples.add(table::ceph_mds_caps, &[name], *caps as f64);
            samples.add(table::ceph_mds_inodes, &[name], *inodes as f64);
            samples.add(table::nacre_mds_cache_bytes, &[name], *cache_bytes as f64);
        }
    }
}
