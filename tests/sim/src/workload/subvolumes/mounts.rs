//! Two mounts of one tree, each on a client of its own, and the client that manages subvolumes.

use crate::network::NodeId;
use crate::script::Control;
use crate::workload::files::NAME;
use nacre_client::Cluster;
use nacre_client::fs::{Answer, FileSystem, Subvolumes};
use std::time::Duration;

/// Runs a call of the subvolume API on the manager's client.
pub async fn manage<T: 'static>(
    control: &Control,
    call: impl AsyncFnOnce(Subvolumes) -> T + 'static,
) -> T {
    on_manager(control, async move |handle| call(Subvolumes::new(&handle, NAME)).await).await
}

/// Runs a task on the manager's client.
pub async fn on_manager<T: 'static>(
    control: &Control,
    task: impl AsyncFnOnce(Cluster) -> T + 'static,
) -> T {
    let [.., manager] = control.with(|cluster| cluster.scripted_clients()).await;
    control.on(manager, task).await
}

/// One mount.
#[derive(Clone)]
pub struct Mount {
    pub node: NodeId,
    control: Control,
    files: FileSystem,
}

impl Mount {
    /// Kills the previous mounts, and mounts a subvolume or the file system's own tree twice.
    pub async fn pair(control: &Control, subvolume: Option<String>) -> Result<[Mount; 2], String> {
        let [one, two, _] = control.with(|cluster| cluster.scripted_clients()).await;
        control.with(move |cluster| [one, two].map(|node| cluster.restart_scripted(node))).await;
        let one = Mount::new(control, one, subvolume.clone()).await?;
        Ok([one, Mount::new(control, two, subvolume).await?])
    }

    async fn new(control: &Control, node: NodeId, name: Option<String>) -> Result<Mount, String> {
        let open = control.on(node, async move |handle| match name {
            Some(name) => FileSystem::open_subvolume(&handle, NAME, &name, "sim").await,
            None => FileSystem::open(&handle, NAME, "sim").await,
        });
        let files = open.await.map_err(|error| format!("cannot mount: {error}"))?;
        let session = files.clone();
        let run = async move |_| session.run().await;
        control.with(move |cluster| cluster.as_client(node, run)).await;
        Ok(Mount { node, control: control.clone(), files })
    }

    /// Makes calls on this mount.
    pub async fn call<T: 'static>(&self, call: impl AsyncFnOnce(FileSystem) -> T + 'static) -> T {
        let files = self.files.clone();
        self.control.on(self.node, async move |_| call(files).await).await
    }

    /// Makes calls that must succeed.
    pub async fn must<T: 'static>(
        &self,
        what: &str,
        call: impl AsyncFnOnce(FileSystem) -> Answer<T> + 'static,
    ) -> Result<T, String> {
        self.control.note(format!("{}: {what}", self.node)).await;
        self.call(call).await.map_err(|errno| format!("{what} fails with {errno:?}"))
    }

    /// Whether the monitors blocklist this mount. A mount can learn of that before they commit it.
    pub async fn is_evicted(&self) -> bool {
        let client = self.files.cluster();
        let end = self.control.now() + Duration::from_secs(60);
        loop {
            if let Some(map) = self.control.with(|cluster| cluster.newest_map()).await {
                let is_listed = map.is_blocklisted(&client.entity(), client.client_id());
                if is_listed || !self.files.is_lost() || self.control.now() > end {
                    return is_listed;
                }
            }
            self.control.sleep(Duration::from_millis(500)).await;
        }
    }
}
