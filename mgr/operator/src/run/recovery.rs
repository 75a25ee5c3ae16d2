//! Recovery from the loss of all monitors.
//!
//! The operator keeps the recovery key in a Secret. On the user's order, it gives the key to the OSDs,
//! which then offer their copies of the monitors' state, and to one monitor, which rebuilds its store
//! from them. The planner replaces the other monitors. The key is withdrawn once there is a quorum.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail, ensure};
use nacre_admin::keys::GetRecoveryKey;
use nacre_client::ErrorCode;
use serde_json::{Value, json};

use super::api::{Type, annotation, label, name, text};
use super::custom::Custom;
use super::round::Round;
use super::secrets::{self, encode};
use crate::planner::{Monitor, Node, Observed, Workload};
use crate::render::{DAEMON_LABEL, NODE_ANNOTATION, RECOVERY_KEY, RECOVERY_ORDER_KEY, Recovery};

/// On the `Cluster`.
const ORDER_ANNOTATION: &str = "nacre.io/recover-monitors";
const DESTROY: &str = "destroy-last-copy";
const COMPONENT: &str = "recovery-key";

impl Round<'_> {
    /// The monitor to rebuild, if none has a store any more. One that has a node is preferred.
    fn monitor_to_rebuild(&self, seen: &Observed) -> Option<String> {
        let has_lost_store = |(name, monitor): (&String, &Monitor)| {
            let has_none = |node: &Node| {
                let report = node.report.as_ref().filter(|report| report.error.is_none());
                report.is_some_and(|report| !report.data_dir.monitors.contains(name))
            };
            match self.claim_of(&Workload::Mon(name.clone())) {
                Some(claim) => !self.may_exist(&claim),
                None => seen.nodes.get(&monitor.node).is_none_or(has_none),
            }
        };
        let first = seen
            .monitors
            .iter()
            .filter(|(_, it)| it.has_joined)
            .min_by_key(|(_, it)| !seen.nodes.contains_key(&it.node))?;
        seen.monitors.iter().all(has_lost_store).then(|| first.0.clone())
    }

    /// Moves a monitor whose node is gone to one that can have it.
    async fn give_node(&mut self, seen: &Observed, monitor: &str) -> Result<()> {
        let daemon = Workload::Mon(monitor.into());
        if self.claim_of(&daemon).is_some() || seen.nodes.contains_key(&seen.monitors[monitor].node)
        {
            return Ok(());
        }
        ensure!(
            !self.context.spec.network.host_network,
            "a monitor needs its address: restore its node"
        );
        let excluded = self.layout(seen, None).no_monitors;
        let mut nodes = seen.nodes.iter().filter(|(name, node)| {
            node.is_ready && node.is_allowed && node.report.is_some() && !excluded.contains(*name)
        });
        let (node, _) = nodes.next().context("waiting for a node that can have a monitor")?;
        self.mark(&self.context.name(&format!("mon-{monitor}")), NODE_ANNOTATION, node).await?;
        for object in self.render(&daemon)? {
            self.objects.apply(object).await?;
        }
        Ok(())
    }

    /// The error says what a recovery waits for.
    pub async fn reconcile_recovery(&mut self, seen: &Observed, cluster: &Custom) -> Result<()> {
        let order = annotation(&cluster.object, ORDER_ANNOTATION);
        if seen.storage.is_some() || order.is_empty() {
            self.withdraw_recovery_key().await?;
        }
        if seen.storage.is_some() {
            if !order.is_empty() {
                let current = self.objects.require(cluster.of(), cluster.name())?;
                let patch = json!({"metadata": {"annotations": {ORDER_ANNOTATION: null}}});
                self.objects.merge(cluster.of(), &current, patch).await?;
            }
            return self.save_recovery_key().await;
        }
        let has_order = |secret: &Value| !secret["data"][RECOVERY_ORDER_KEY].is_null();
        let chosen = self.of_component(Type::Secret, "mon").find(has_order);
        let chosen = chosen.map(|secret| label(&secret, DAEMON_LABEL).to_owned());
        match chosen.or_else(|| self.monitor_to_rebuild(seen)) {
            None if order.is_empty() => Ok(()),
            None => bail!(
                "no monitor is rebuilt while one may have its store: repair its node, or delete the Node or its claim"
            ),
            Some(monitor) if ["true", DESTROY].contains(&order) => {
                self.give_node(seen, &monitor).await?;
                self.order_recovery(&monitor, order == DESTROY, cluster).await?;
                bail!(
                    "rebuilding mon.{monitor} from the OSDs: its pod's log says what it waits for"
                )
            }
            Some(_) => bail!(
                "all monitors have lost their stores: restore one, or give this resource the \
                 annotation {ORDER_ANNOTATION}=true to rebuild them from the OSDs"
            ),
        }
    }

    async fn save_recovery_key(&mut self) -> Result<()> {
        let key = match self.cluster()?.ask(&GetRecoveryKey::default()).await {
            // The monitors are of an earlier release.
            Err(error) if error.code == ErrorCode::InvalidArgument => return Ok(()),
            reply => reply.context("cannot save the recovery key")?.key,
        };
        let secret = self.context.name(COMPONENT);
        let saved = self.objects.get(Type::Secret, &secret).unwrap_or_default();
        let saved = secrets::read(&saved, RECOVERY_KEY).unwrap_or_default();
        let newest = saved.lines().next().unwrap_or_default();
        if newest == key {
            return Ok(());
        }
        // The OSDs' copies follow a new key with a delay.
        let data = json!({RECOVERY_KEY: encode(&format!("{key}\n{newest}"))});
        self.objects.put_secret(self.context.metadata(&secret, COMPONENT), data).await
    }

    async fn withdraw_recovery_key(&mut self) -> Result<()> {
        let daemons =
            self.of_component(Type::Secret, "mon").chain(self.of_component(Type::Secret, "osd"));
        for secret in Vec::from_iter(daemons.filter(|it| !it["data"][RECOVERY_KEY].is_null())) {
            let patch = json!({"data": {RECOVERY_KEY: null, RECOVERY_ORDER_KEY: null}});
            self.objects.merge(Type::Secret, &secret, patch).await?;
        }
        Ok(())
    }

    async fn order_recovery(
        &mut self,
        monitor: &str,
        destroys: bool,
        cluster: &Custom,
    ) -> Result<()> {
        let saved = self.objects.require(Type::Secret, &self.context.name(COMPONENT));
        let key = saved.context("restore the recovery key from your backup")?["data"][RECOVERY_KEY]
            .take();
        for secret in Vec::from_iter(self.of_component(Type::Secret, "osd")) {
            if secret["data"][RECOVERY_KEY] != key {
                self.objects
                    .merge(Type::Secret, &secret, json!({"data": {RECOVERY_KEY: key}}))
                    .await?;
            }
        }
        let secret =
            self.objects.require(Type::Secret, &self.context.name(&format!("mon-{monitor}")))?;
        let old = secrets::read(&secret, RECOVERY_ORDER_KEY)
            .ok()
            .and_then(|it| serde_json::from_str(&it).ok());
        let id = text(&cluster.object["metadata"]["resourceVersion"]).into();
        let mut order = old.unwrap_or(Recovery { id, ..Recovery::default() });
        let address = |pod: Value| {
            let id = text(&pod["workload"]).strip_prefix("osd-")?.parse().ok()?;
            let port = pod["port"].as_u64()?.try_into().ok()?;
            Some((id, SocketAddr::new(text(&pod["ip"]).parse().ok()?, port)))
        };
        let pods = self.nodes.daemons()?.into_iter().filter(|pod| pod["isLeaving"] != true);
        (order.osds, order.destroys_last_copy) = (pods.filter_map(address).collect(), destroys);
        let data =
            json!({RECOVERY_KEY: key, RECOVERY_ORDER_KEY: encode(&serde_json::to_string(&order)?)});
        if [RECOVERY_KEY, RECOVERY_ORDER_KEY].iter().any(|it| secret["data"][it] != data[it]) {
            self.objects.merge(Type::Secret, &secret, json!({"data": data})).await?;
            tracing::info!("action: order the recovery in {}", name(&secret));
        }
        self.create_monitor_claim(monitor).await
    }
}
