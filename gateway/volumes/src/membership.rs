//! This machine's place among those that the cluster knows: its node daemon keeps it by a lease,
//! and notes there whatever may write in its name.

use super::roster::Roster;
use nacre_client::{Cluster, Lease, Result};
use nacre_maps::Fence;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const LOOK_PERIOD: Duration = Duration::from_secs(3);
/// A device that was shut out while this machine was away shows that when its lease is to be
/// renewed: nothing is said to be in order before.
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// Well within the time that service managers allow for a stop.
const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Membership {
    pub cluster: Cluster,
    /// Where the cluster has its notes of machines.
    pub pool: String,
    /// What orchestrators call this one.
    pub name: String,
    pub volumes_max: u32,
}

impl Membership {
    pub(crate) async fn roster(&self) -> Result<Roster> {
        Ok(Roster(self.cluster.image_pool(&self.pool).await?))
    }

    /// Has the cluster know this machine for as long as this runs. `is_shut_out` says whether any
    /// device here is.
    pub async fn keep(&self, is_shut_out: impl AsyncFn() -> bool) -> Infallible {
        let mut said = false;
        loop {
            match self.enter().await {
                Ok((roster, lease)) => {
                    tracing::info!(node = self.name, "this node is registered with the cluster");
                    said = false;
                    self.stay(&roster, &lease, &is_shut_out).await;
                    tracing::warn!(node = self.name, "the cluster has lost contact with this node");
                }
                Err(error) if !said => {
                    said = true;
                    tracing::warn!(node = self.name, "cannot register this node yet: {error}");
                }
                Err(_) => {}
            }
            sleep(LOOK_PERIOD).await;
        }
    }

    /// Leaves the roster, so that the end of this daemon does not count as the loss of a machine.
    /// Call it after [`Membership::keep`] was dropped, and only if the machine has no devices.
    pub async fn sign_off(&self) {
        let signed_off = async { self.roster().await?.sign_off(&self.name).await };
        match timeout(SIGN_OFF_TIMEOUT, signed_off).await {
            Ok(Ok(())) => tracing::info!(node = self.name, "signed off: there are no devices"),
            Ok(Err(error)) => tracing::warn!(node = self.name, "cannot sign off: {error}"),
            Err(_) => tracing::warn!(node = self.name, "cannot sign off: the cluster is silent"),
        }
    }

    async fn enter(&self) -> Result<(Roster, Lease)> {
        let roster = self.roster().await?;
        let lease = roster.enter(&self.name, self.volumes_max).await?;
        Ok((roster, lease))
    }

    /// Returns when the lease is lost.
    async fn stay(&self, roster: &Roster, lease: &Lease, is_shut_out: &impl AsyncFn() -> bool) {
        let mut settled = Duration::ZERO;
        while lease.check().is_ok() {
            sleep(LOOK_PERIOD).await;
            settled += LOOK_PERIOD;
            if settled < SETTLE_TIME {
                continue;
            }
            // It was forgotten just as this daemon came back.
            if roster.is_listed(&self.name).await.is_ok_and(|listed| !listed) {
                return;
            }
            if is_shut_out().await {
                continue;
            }
            let back = async {
                if roster.is_lost(&self.name).await? {
                    roster.is_back(&self.name).await?;
                    tracing::info!(node = self.name, "is back, and no longer fenced");
                }
                Ok(())
            };
            if let Err::<(), nacre_client::OpError>(error) = back.await {
                tracing::warn!(node = self.name, "cannot report this node as healthy: {error}");
            }
        }
    }

    /// Before a run of a client may write to an image. Where this fails the image's own lease still
    /// keeps others from it, and shuts the run out when they take it.
    pub async fn opens(&self, run: &Fence, image: &str) {
        let noted = async { self.roster().await?.add_run(&self.name, run, image).await };
        if let Err(error) = noted.await {
            tracing::warn!(node = self.name, "cannot record that it writes to {image}: {error}");
        }
    }

    pub async fn closed(&self, run: &Fence) {
        let noted = async { self.roster().await?.remove_run(&self.name, run).await };
        if let Err(error) = noted.await {
            tracing::debug!(node = self.name, "the note of a run that is over stays: {error}");
        }
    }
}
