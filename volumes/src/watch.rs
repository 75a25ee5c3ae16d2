//! What happens when a machine with volumes is lost, while everybody sleeps.
//!
//! Every `nacre csi` looks, one of them acts: it shuts the machine out of the storage, then has
//! Kubernetes move its pods. What was cut short is found at the next look, by whoever acts then.

use crate::roster::Machine;
use crate::volumes::{Catalogue, refusal};
use nacre_client::Lease;
use nacre_csi::kubernetes::Kubernetes;
use nacre_csi::loss::{Losses, Sight};
use nacre_node::Refusal;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const LOOK_PERIOD: Duration = Duration::from_secs(2);
/// A look that takes longer says nothing about now.
const LOOK_MAX: Duration = Duration::from_secs(20);
/// Between looks for pods that came to a lost machine all the same, and for machines that are back.
const REVIEW_PERIOD: Duration = Duration::from_secs(10);

type Result<T> = std::result::Result<T, Refusal>;

pub struct Watcher {
    images: Rc<Catalogue>,
    kubernetes: Option<Kubernetes>,
    began: Instant,
    losses: Losses,
    /// The right to act.
    lease: Option<Lease>,
    /// Machines that nobody shuts out, as they are too many.
    spared: Vec<String>,
    /// When Kubernetes was last told.
    reviewed: Option<Instant>,
    /// Machines that are known to have no taint of ours.
    untainted: BTreeSet<String>,
}

impl Watcher {
    pub fn new(images: Rc<Catalogue>, kubernetes: Option<Kubernetes>) -> Watcher {
        Watcher {
            images,
            kubernetes,
            began: Instant::now(),
            losses: Losses::default(),
            lease: None,
            spared: Vec::new(),
            reviewed: None,
            untainted: BTreeSet::new(),
        }
    }

    pub async fn run(mut self) -> Infallible {
        let mut said = String::new();
        loop {
            let looked = timeout(LOOK_MAX, self.look()).await;
            let trouble = match looked {
                Ok(Ok(())) => String::new(),
                Ok(Err(refusal)) => refusal.message,
                Err(_) => format!("no answer for {} s", LOOK_MAX.as_secs()),
            };
            if trouble != said && !trouble.is_empty() {
                tracing::warn!("nobody watches for lost machines now: {trouble}");
            }
            said = trouble;
            sleep(LOOK_PERIOD).await;
        }
    }

    async fn look(&mut self) -> Result<()> {
        let roster = self.images.roster().await.map_err(refusal)?;
        if self.lease.as_ref().is_some_and(|lease| lease.check().is_err()) {
            self.lease = None;
        }
        let machines = roster.machines().await.map_err(refusal)?;
        let mut seen = Vec::new();
        for Machine { name, lease_left, lost } in &machines {
            let mut sight =
                Sight { name: name.clone(), lease_left: *lease_left, kubelet: None, lost: *lost };
            if let (Some(kubernetes), true) = (&self.kubernetes, sight.is_late()) {
                sight.kubelet = Some(kubernetes.renewed(name).await?);
            }
            seen.push(sight);
        }
        let verdict = self.losses.look(self.began.elapsed(), &seen);
        if self.lease.is_none() {
            self.lease = roster.watch().await.map_err(refusal)?;
            self.reviewed = None;
        }
        if self.lease.is_none() {
            return Ok(());
        }
        if verdict.spared != self.spared && !verdict.spared.is_empty() {
            tracing::error!(
                "NODES_LOST: {} fell silent at once, more than a third of all: nobody is shut out, as it \
                 may be this watcher that is cut off. If they are dead, delete their pods",
                verdict.spared.join(", ")
            );
        }
        self.spared = verdict.spared;
        for name in &verdict.lost {
            let runs = roster.fence(name).await.map_err(refusal)?;
            tracing::error!("node {name} is lost: it is shut out of {runs} images");
            self.reviewed = None;
        }
        if self.reviewed.is_some_and(|last| last.elapsed() < REVIEW_PERIOD) {
            return Ok(());
        }
        let lost = |machine: &&Machine| machine.lost || verdict.lost.contains(&machine.name);
        let (lost, there): (Vec<_>, Vec<_>) = machines.iter().partition(lost);
        self.review(&lost, &there).await?;
        self.reviewed = Some(Instant::now());
        Ok(())
    }

    /// Tells Kubernetes what follows.
    async fn review(&mut self, lost: &[&Machine], there: &[&Machine]) -> Result<()> {
        let Some(kubernetes) = &self.kubernetes else { return Ok(()) };
        for Machine { name, .. } in lost {
            self.untainted.remove(name);
            kubernetes.taint(name, true).await?;
            let pods = kubernetes.move_pods(name).await?;
            if !pods.is_empty() {
                tracing::warn!(
                    "pods of lost node {name} begin anew elsewhere: {}",
                    pods.join(", ")
                );
            }
        }
        for Machine { name, .. } in there {
            if !self.untainted.contains(name) {
                if kubernetes.taint(name, false).await? {
                    tracing::info!("node {name} is back");
                }
                self.untainted.insert(name.clone());
            }
        }
        Ok(())
    }
}
