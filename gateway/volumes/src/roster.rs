//! Which machines make volumes devices, as the cluster knows it.
//!
//! ```text
//!  node_directory  omap  node.NAME -> how many volumes it can have; lost.NAME -> since when, in ms
//!                        spared.NAME -> empty: silent with so many others that it is not fenced
//!                        dead.NAME -> the UIDs of its pods that have a mount of a failed volume
//!                  lock  watcher: who decides which machines are lost
//!  node.NAME       lock  alive: a lease of its node daemon
//!                  omap  run.CLIENT:RUN -> the image that this run of a client may write to
//!                        published.VOLUME -> r or w
//! ```
//!
//! All lie in the pool for volumes whose makers name none. Nothing of it decides who may write: the
//! images' own leases do.

use super::volumes::{Catalogue, refusal};
use crate::image_spec::ImageSpec;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use nacre_client::image::OWNER_LEASE;
use nacre_client::{ErrorCode, Lease, LockRequest, Object, ObjectRequest, OpError, Pool, Result};
use nacre_csi::{Nodes, may_publish, unknown_node};
use nacre_maps::Fence;
use nacre_node::{Call, Kind, Local, Refusal};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const DIRECTORY: &str = "node_directory";
const NODE: &str = "node.";
const LOST: &str = "lost.";
const SPARED: &str = "spared.";
const DEAD: &str = "dead.";
const RUN: &str = "run.";
const PUBLISHED: &str = "published.";
const ALIVE: &str = "alive";
const WATCHER: &str = "watcher";
/// Shorter than the machines' own leases: the next watcher is there before those end that died with
/// the last one.
const WATCHER_LEASE: Duration = Duration::from_secs(15);
/// As long as a fence of an image's owner: longer than any packet lives.
const FENCE_TIME: Duration = Duration::from_secs(24 * 3600);
const REQUESTS_AT_ONCE: usize = 64;
/// How often others may change what is noted of a machine before this gives up.
const RACES_MAX: usize = 20;

#[derive(Clone)]
pub struct Roster(pub Pool);

/// A machine, as far as the cluster knows.
pub struct Machine {
    pub name: String,
    pub lease_left: Duration,
    /// When it was fenced, in ms since 1970, unless it has come back since.
    pub lost_ms: Option<u64>,
    /// The watcher has suspended its failover.
    pub spared: bool,
}

/// What the roster says of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Alive,
    /// Its daemon's lease has expired.
    Silent,
    /// Silent together with too many others, so it is not fenced.
    Suspended,
    /// Fenced.
    Lost,
}

impl Machine {
    pub fn state(&self) -> State {
        match (self.lost_ms, self.lease_left.is_zero(), self.spared) {
            (Some(_), ..) => State::Lost,
            (None, false, _) => State::Alive,
            (None, true, false) => State::Silent,
            (None, true, true) => State::Suspended,
        }
    }
}

/// Treats an absent object as an empty one.
fn or_empty<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(error) if error.code == ErrorCode::NotFound => Ok(T::default()),
        result => result,
    }
}

/// Pairs of an object that may be absent.
async fn pairs(object: &Object, prefix: &str) -> Result<Vec<(String, String)>> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match object.omap(prefix).await {
        Ok(pairs) => {
            let rest = |key: &[u8]| text(&key[prefix.len().min(key.len())..]);
            Ok(pairs.iter().map(|(key, value)| (rest(key), text(value))).collect())
        }
        Err(error) if error.code == ErrorCode::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

impl Roster {
    fn directory(&self) -> Object {
        self.0.object(DIRECTORY)
    }

    fn node(&self, name: &str) -> Object {
        self.0.object(format!("{NODE}{name}"))
    }

    /// Enters a machine, and answers with the lease that says that it is alive.
    pub async fn enter(&self, name: &str, volumes_max: u32) -> Result<Lease> {
        let node = self.node(name);
        node.create(false).await?;
        for holder in node.lock_holders(ALIVE).await? {
            // A former daemon of this machine. One that still holds its lease is not in the way.
            if holder.expired {
                match node.break_lock(ALIVE, &holder).await {
                    Err(error) if error.code != ErrorCode::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        let cookie = self.0.cluster().run_name().to_string();
        let request = LockRequest {
            shared: true,
            duration: Some(OWNER_LEASE),
            ..LockRequest::exclusive(ALIVE, &cookie)
        };
        let lease = node.lease(request).await?;
        let entry = (format!("{NODE}{name}"), volumes_max.to_string());
        self.directory().run(ObjectRequest::new().create(false).omap_set([entry])).await?;
        Ok(lease)
    }

    /// Notes a run of a client that is about to write to an image: it is shut out with its machine.
    pub async fn add_run(&self, name: &str, run: &Fence, image: &str) -> Result<()> {
        let pair = (format!("{RUN}{run}"), image.to_owned());
        self.node(name).run(ObjectRequest::new().create(false).omap_set([pair])).await.map(drop)
    }

    pub async fn remove_run(&self, name: &str, run: &Fence) -> Result<()> {
        self.node(name).omap_remove([format!("{RUN}{run}")]).await
    }

    /// All machines there are, by name.
    pub async fn machines(&self) -> Result<Vec<Machine>> {
        let entries: BTreeMap<String, String> =
            pairs(&self.directory(), "").await?.into_iter().collect();
        let names = entries.keys().filter_map(|key| key.strip_prefix(NODE));
        let machines = names.map(|name| {
            let lost_ms = entries.get(&format!("{LOST}{name}")).map(|ms| ms.parse().unwrap_or(0));
            let spared = entries.contains_key(&format!("{SPARED}{name}"));
            async move {
                let holders = match self.node(name).lock_holders(ALIVE).await {
                    Err(error) if error.code == ErrorCode::NotFound => Vec::new(),
                    holders => holders?,
                };
                let left = holders
                    .iter()
                    .map(|holder| if holder.expired { 0 } else { holder.remaining_ms });
                let lease_left = Duration::from_millis(left.max().unwrap_or(0));
                Ok(Machine { name: name.to_owned(), lease_left, lost_ms, spared })
            }
        });
        stream::iter(machines).buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    /// Shuts out everything of a machine that may write, and notes that it is lost. Answers how
    /// many runs of clients that were.
    pub async fn fence(&self, name: &str) -> Result<usize> {
        let runs = pairs(&self.node(name), RUN).await?;
        let fences = runs.iter().filter_map(|(run, _)| run.parse::<Fence>().ok());
        // Side by side: the monitors put them into one epoch.
        let shut_out = fences
            .map(|fence| async move { self.0.cluster().blocklist_add(&fence, FENCE_TIME).await });
        let done: Vec<()> =
            stream::iter(shut_out).buffer_unordered(REQUESTS_AT_ONCE).try_collect().await?;
        let since = self.0.cluster().wall_ms().to_string();
        self.directory().omap_set([(format!("{LOST}{name}"), since)]).await?;
        Ok(done.len())
    }

    /// The images of which a client of this machine is still the owner, alive or not.
    pub async fn held_images(&self, name: &str) -> Result<Vec<String>> {
        let mut held = Vec::new();
        for (run, image) in pairs(&self.node(name), RUN).await? {
            let Ok(spec) = image.parse::<ImageSpec>() else { continue };
            let owners = async {
                self.0.cluster().image_pool(&spec.pool).await?.image_owners(&spec.image).await
            };
            // The notes of daemons that were killed stay behind.
            if or_empty(owners.await)?.iter().any(|owner| owner.who.to_string() == run) {
                held.push(image);
            }
        }
        Ok(held)
    }

    /// Removes a machine from the roster; `Busy` while its daemon's lease holds. A daemon that
    /// comes back enters it again.
    pub async fn forget(&self, name: &str) -> Result<()> {
        let node = self.node(name);
        let removed = async {
            let version = node.run(ObjectRequest::new().stat()).await?.version();
            self.check_silent(name).await?;
            node.run(ObjectRequest::new().assert_version(version).remove()).await.map(drop)
        };
        or_empty(removed.await)?;
        self.unlist(name).await
    }

    /// Takes the machine of this client off the roster, as its daemon ends without devices.
    pub async fn sign_off(&self, name: &str) -> Result<()> {
        let (node, cookie) = (self.node(name), self.0.cluster().run_name().to_string());
        or_empty(node.unlock(ALIVE, &cookie).await)?;
        if pairs(&node, PUBLISHED).await?.is_empty() {
            return self.forget(name).await;
        }
        // The next daemon of this machine needs to know what was published to it.
        self.check_silent(name).await?;
        self.unlist(name).await
    }

    async fn check_silent(&self, name: &str) -> Result<()> {
        let holders = or_empty(self.node(name).lock_holders(ALIVE).await)?;
        if holders.iter().all(|holder| holder.expired) {
            return Ok(());
        }
        Err(OpError::new(ErrorCode::Busy, format!("the daemon of node {name} is running")))
    }

    async fn unlist(&self, name: &str) -> Result<()> {
        let keys = [NODE, LOST, SPARED, DEAD].map(|prefix| format!("{prefix}{name}"));
        or_empty(self.directory().omap_remove(keys).await)
    }

    pub async fn is_listed(&self, name: &str) -> Result<bool> {
        Ok(!or_empty(self.directory().omap_get([format!("{NODE}{name}")]).await)?.is_empty())
    }

    /// Records whether the failover of a machine is suspended, for operators and the next watcher.
    pub async fn set_spared(&self, name: &str, spared: bool) -> Result<()> {
        let key = format!("{SPARED}{name}");
        match spared {
            true => self.directory().omap_set([(key, "")]).await,
            false => self.directory().omap_remove([key]).await,
        }
    }

    pub(crate) async fn set_dead_pods(&self, name: &str, pods: &[String]) -> Result<()> {
        let key = format!("{DEAD}{name}");
        match pods.is_empty() {
            true => or_empty(self.directory().omap_remove([key]).await),
            false => self.directory().omap_set([(key, pods.join(" "))]).await,
        }
    }

    /// By node, as its daemon has last listed them.
    pub(crate) async fn dead_pods(&self) -> Result<BTreeMap<String, Vec<String>>> {
        let nodes = pairs(&self.directory(), DEAD).await?.into_iter();
        Ok(nodes.map(|(node, pods)| (node, pods.split(' ').map(Into::into).collect())).collect())
    }

    pub async fn is_lost(&self, name: &str) -> Result<bool> {
        let found = self.directory().omap_get([format!("{LOST}{name}")]).await?;
        Ok(!found.is_empty())
    }

    /// A machine that was lost is back, and nothing on it is shut out any more.
    pub async fn is_back(&self, name: &str) -> Result<()> {
        self.directory().omap_remove([format!("{LOST}{name}")]).await
    }

    /// The right to decide which machines are lost; `None` while somebody else has it.
    pub async fn watch(&self) -> Result<Option<Lease>> {
        let directory = self.directory();
        directory.create(false).await?;
        for holder in directory.lock_holders(WATCHER).await?.iter().filter(|holder| holder.expired)
        {
            match directory.break_lock(WATCHER, holder).await {
                Err(error) if error.code != ErrorCode::NotFound => return Err(error),
                _ => {}
            }
        }
        let cookie = self.0.cluster().run_name().to_string();
        let duration = Some(WATCHER_LEASE);
        let request = LockRequest { duration, ..LockRequest::exclusive(WATCHER, &cookie) };
        match directory.lease(request).await {
            Ok(lease) => Ok(Some(lease)),
            Err(error) if matches!(error.code, ErrorCode::Busy | ErrorCode::AlreadyExists) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    async fn publish(
        &self,
        name: &str,
        volume: &str,
        read_only: bool,
    ) -> std::result::Result<(), Refusal> {
        let entry = self.directory().omap_get([format!("{NODE}{name}")]).await;
        let entry = match entry {
            Err(error) if error.code == ErrorCode::NotFound => Vec::new(),
            // Names that no object can have are no machine's either.
            Err(error) if error.code == ErrorCode::InvalidArgument => Vec::new(),
            entry => entry.map_err(refusal)?,
        };
        let entry = entry.first().ok_or_else(|| unknown_node(name))?;
        let volumes_max = String::from_utf8_lossy(&entry.1).parse().unwrap_or(usize::MAX);
        let node = self.node(name);
        for _ in 0..RACES_MAX {
            let version = node.run(ObjectRequest::new().stat()).await.map_err(refusal)?.version();
            let published = pairs(&node, PUBLISHED).await.map_err(refusal)?;
            let published: BTreeMap<String, bool> =
                published.into_iter().map(|(volume, mode)| (volume, mode == "r")).collect();
            may_publish(name, &published, volumes_max, volume, read_only)?;
            let pair = (format!("{PUBLISHED}{volume}"), if read_only { "r" } else { "w" });
            let request = ObjectRequest::new().assert_version(version).omap_set([pair]);
            match node.run(request).await {
                Err(error) if error.code == ErrorCode::Canceled => {}
                done => return done.map(drop).map_err(refusal),
            }
        }
        let text = format!("the record of node {name} is being changed concurrently: try again");
        Err(Refusal::new(Kind::Unavailable, text))
    }

    async fn unpublish(&self, name: Option<&str>, volume: &str) -> Result<()> {
        let names = match name {
            Some(name) => vec![name.to_owned()],
            None => {
                pairs(&self.directory(), NODE).await?.into_iter().map(|(name, _)| name).collect()
            }
        };
        let absent = |error: &OpError| {
            matches!(error.code, ErrorCode::NotFound | ErrorCode::InvalidArgument)
        };
        for name in names {
            match self.node(&name).omap_remove([format!("{PUBLISHED}{volume}")]).await {
                Err(error) if !absent(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// The machines of the cluster, for the driver's controller.
pub struct ClusterNodes(pub Local<Catalogue>);

// These calls are off the data path. `#[inline]` leaves their code to the unoptimized caller.
impl Nodes for ClusterNodes {
    #[inline]
    fn publish(&self, node: &str, volume: &str, read_only: bool) -> Call<'_, ()> {
        let (node, volume) = (node.to_owned(), volume.to_owned());
        self.0.call(async move |images: Rc<Catalogue>| {
            images.roster().await.map_err(refusal)?.publish(&node, &volume, read_only).await
        })
    }

    #[inline]
    fn unpublish(&self, node: Option<&str>, volume: &str) -> Call<'_, ()> {
        let (node, volume) = (node.map(str::to_owned), volume.to_owned());
        self.0.call(async move |images: Rc<Catalogue>| {
            let roster = images.roster().await.map_err(refusal)?;
            roster.unpublish(node.as_deref(), &volume).await.map_err(refusal)
        })
    }
}
