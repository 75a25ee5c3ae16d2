//! Managing the subvolumes of a file system.

use super::{NewSubvolume, Snapshot, Subvolume};
use crate::Result;
use crate::client::Session;
use crate::reactor::Reactor;
use nacre_admin::subvolume::Metadata;
use nacre_client::fs::Subvolumes as Inner;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The subvolumes of one file system, from [`Client::subvolumes`](crate::Client::subvolumes).
///
/// Changes need the cap `osd=allow rwx pool=FS.data`. For credentials and the trash, send the
/// commands of [`admin::subvolume`](crate::admin::subvolume).
///
/// ```no_run
/// # async fn example(client: nacre_sdk::Client) -> nacre_sdk::Result<()> {
/// use nacre_sdk::fs::NewSubvolume;
///
/// let subvolumes = client.subvolumes("files");
/// subvolumes.create("web", NewSubvolume { size: 10 << 30, ..Default::default() }).await?;
/// let web = client.open_subvolume("files", "web").await?;
/// web.write("/index.html", "hello").await?;
/// subvolumes.create_snapshot("web", "monday").await?;
/// subvolumes.clone_snapshot("web", "monday", "staging").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Subvolumes {
    reactor: Arc<Reactor<Session>>,
    fs: Arc<str>,
}

impl fmt::Debug for Subvolumes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Subvolumes").field(&self.fs).finish()
    }
}

impl Subvolumes {
    pub(crate) fn new(reactor: Arc<Reactor<Session>>, fs: &str) -> Subvolumes {
        Subvolumes { reactor, fs: fs.into() }
    }

    /// Runs `work` on the connection's thread, with copies of `names`.
    async fn call<T: Send + 'static, const N: usize>(
        &self,
        names: [&str; N],
        work: impl AsyncFnOnce(Inner, [String; N]) -> nacre_client::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (fs, names) = (self.fs.clone(), names.map(String::from));
        let call = self.reactor.call(0, async move |session| {
            Ok(work(Inner::new(&session.cluster, &fs), names).await?)
        });
        call.await
    }

    /// Creates an empty subvolume, unless it exists with the same size and root directory.
    pub async fn create(&self, name: &str, new: NewSubvolume) -> Result<Subvolume> {
        self.call([name], async move |all, [name]| all.create(&name, new).await).await
    }

    /// The subvolumes that this client may read. The usage of an open one can be 30 s old.
    pub async fn list(&self) -> Result<Vec<Subvolume>> {
        self.call([], async |all, []| all.list().await).await
    }

    /// One subvolume, with its present usage.
    pub async fn info(&self, name: &str) -> Result<Subvolume> {
        self.call([name], async |all, [name]| all.info(&name).await).await
    }

    /// Sets the size in bytes, or with 0 removes the limit. A size below the usage is refused.
    pub async fn resize(&self, name: &str, size: u64) -> Result<Subvolume> {
        self.call([name], async move |all, [name]| all.resize(&name, size).await).await
    }

    /// Moves a subvolume and its snapshots to the trash, which deletes them after `keep`. Fails
    /// with [`Busy`](crate::ErrorKind::Busy) while it is mounted.
    pub async fn remove(&self, name: &str, keep: Duration) -> Result<Subvolume> {
        self.call([name], async move |all, [name]| all.remove(&name, keep, false).await).await
    }

    /// Takes a snapshot. If an earlier call took one of that name, returns that one.
    pub async fn create_snapshot(&self, name: &str, snapshot: &str) -> Result<Snapshot> {
        let call = self.call([name, snapshot], async |all, [name, snapshot]| {
            all.create_snapshot(&name, &snapshot, Metadata::new()).await
        });
        call.await
    }

    /// The snapshots of a subvolume's root directory, oldest first.
    pub async fn snapshots(&self, name: &str) -> Result<Vec<Snapshot>> {
        self.call([name], async |all, [name]| all.snapshots(&name).await).await
    }

    /// Removes a snapshot. Its clones are not affected.
    pub async fn remove_snapshot(&self, name: &str, snapshot: &str) -> Result<()> {
        let call = self.call([name, snapshot], async |all, [name, snapshot]| {
            all.remove_snapshot(&name, &snapshot).await
        });
        call.await
    }

    /// Creates the subvolume `target` from a snapshot, without copying data.
    pub async fn clone_snapshot(
        &self,
        name: &str,
        snapshot: &str,
        target: &str,
    ) -> Result<Subvolume> {
        let call = self.call([name, snapshot, target], async |all, [name, snapshot, target]| {
            all.clone_snapshot(&name, &snapshot, &target, None, Metadata::new()).await
        });
        call.await
    }
}
