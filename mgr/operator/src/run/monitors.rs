//! Creating a cluster, and adding and removing its monitors.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use nacre_admin::mon;
use nacre_client::ErrorCode;
use nacre_net::tls::{ClusterCa, Credentials, MonAddress};
use nacre_types::EntityName;
use serde_json::{Value, json};

use super::api::{Type, annotation, label, name, text};
use super::claims::{CLAIM_ANNOTATION, ZONE_ANNOTATION};
use super::credentials::{all_caps, keyring};
use super::round::{ADMIN, Round};
use super::secrets::{encode, random_hex, random_uuid};
use super::storage::find_entity;
use crate::planner::Workload;
use crate::render::{self, DAEMON_LABEL, MON_PORT, MonSeed, NODE_ANNOTATION, SEED_KEY};

/// A monitor's address in the monmap.
pub const ADDRESS_ANNOTATION: &str = "nacre.io/address";
/// On the administrator's Secret: the settings that cannot change, even with a new `Cluster`.
const CREATED_WITH_ANNOTATION: &str = "nacre.io/created-with";

pub fn has_seed(secret: &Value) -> bool {
    !secret["data"][SEED_KEY].is_null()
}

impl Round<'_> {
    fn fixed_settings(&self) -> String {
        let (spec, rook) = (self.context.spec, if self.context.rook { "with" } else { "without" });
        format!(
            "dataDirHostPath: {}, network.hostNetwork: {}, and an operator {rook} --rook",
            spec.data_dir_host_path, spec.network.host_network
        )
    }

    /// Fails if the namespace has a storage cluster that the `Cluster` cannot continue.
    pub fn check_identity(&self) -> Result<()> {
        let Some(admin) = self.of_component(Type::Secret, ADMIN).next() else {
            ensure!(
                self.of_component(Type::Deployment, "mon").next().is_none()
                    && self.of_component(Type::Secret, "mon").all(|secret| has_seed(&secret)),
                "the Secret {} is missing, but its cluster has monitors. Restore it from a backup",
                self.context.name(ADMIN)
            );
            return Ok(());
        };
        let created_with = annotation(&admin, CREATED_WITH_ANNOTATION);
        ensure!(
            created_with == self.fixed_settings(),
            "the cluster of the Secret {} was created with {created_with}. Use the same settings",
            name(&admin)
        );
        self.admin().map(drop)
    }

    pub async fn bootstrap(&mut self, nodes: &BTreeMap<String, String>) -> Result<()> {
        for of in [Type::Secret, Type::Service] {
            for left in self.of_component(of, "mon").collect::<Vec<_>>() {
                if !nodes.contains_key(label(&left, DAEMON_LABEL)) {
                    self.objects.delete(of, name(&left)).await?;
                }
            }
        }
        let mut monitors = Vec::new();
        for (name, node) in nodes {
            monitors.push(self.reserve_address(name, node).await?);
        }
        let ca = ClusterCa::create(&random_uuid("")?)?;
        let issue = |entity: EntityName| -> Result<Credentials> {
            let (cert_pem, key_pem) = ca.issue(&entity, ca.entity_validity())?;
            let (fsid, ca_pem) = (ca.fsid().into(), ca.certificate_pem().into());
            Ok(Credentials { fsid, entity, monitors: monitors.clone(), ca_pem, cert_pem, key_pem })
        };
        let seed = MonSeed::First {
            mons: monitors.iter().map(|mon| (mon.name.clone(), mon.address.clone())).collect(),
            ca_key_pem: ca.key_pem().into(),
            created_ms: Timestamp::now().as_millisecond().unsigned_abs(),
        };
        for (mon, node) in monitors.iter().zip(nodes.values()) {
            let credentials = issue(EntityName::Mon(mon.name.clone()))?;
            self.put_monitor_secret(mon, node, &credentials, &seed).await?;
        }
        let mut metadata = self.context.metadata(&self.context.name(ADMIN), ADMIN);
        metadata["annotations"][CREATED_WITH_ANNOTATION] = self.fixed_settings().into();
        self.objects.put_secret(metadata, keyring(&issue(EntityName::Client(ADMIN.into()))?)).await
    }

    fn monitor_object(&self, name: &str) -> String {
        self.context.name(&format!("mon-{name}"))
    }

    async fn reserve_address(&mut self, name: &str, node: &str) -> Result<MonAddress> {
        let ip = if self.context.spec.network.host_network {
            self.nodes.ip(node)?
        } else {
            self.objects.apply(render::mon_service(&self.context, name)).await?;
            let service = self.objects.require(Type::Service, &self.monitor_object(name))?;
            text(&service["spec"]["clusterIP"]).parse().context("the Service has no address")?
        };
        Ok(MonAddress { name: name.into(), address: SocketAddr::new(ip, MON_PORT).to_string() })
    }

    async fn put_monitor_secret(
        &mut self,
        mon: &MonAddress,
        node: &str,
        credentials: &Credentials,
        seed: &MonSeed,
    ) -> Result<()> {
        let mut metadata = json!({
            "name": self.monitor_object(&mon.name),
            "labels": self.context.daemon_labels("mon", &mon.name),
            "annotations": {NODE_ANNOTATION: node, ADDRESS_ANNOTATION: mon.address},
        });
        metadata["annotations"][ZONE_ANNOTATION] = self.zone_of(node).unwrap_or_default().into();
        if self.spec.mon.volume_claim_template.is_some() {
            // A monitor's name can be used again, but its store must not.
            let claim = format!("{}-{}", self.monitor_object(&mon.name), random_hex(3)?);
            metadata["annotations"][CLAIM_ANNOTATION] = claim.into();
        }
        let mut data = keyring(credentials);
        data[SEED_KEY] = encode(&serde_json::to_string(seed)?);
        self.objects.put_secret(metadata, data).await
    }

    pub async fn add_monitor(&mut self, name: &str, node: &str) -> Result<()> {
        let object = self.monitor_object(name);
        if !self.has_secret(&object) {
            let mon = self.reserve_address(name, node).await?;
            let credentials = self.issue(&format!("mon.{name}"), Some(all_caps())).await?;
            self.put_monitor_secret(&mon, node, &credentials, &MonSeed::Join).await?;
        } else if find_entity(&self.cluster()?, &EntityName::Mon(name.into())).await?.is_none() {
            // `mon rm` has revoked the Secret's credential, so this monitor could never join.
            self.remove_monitor(name).await?;
            bail!("it was partly removed. Its remaining objects are now deleted");
        }
        let secret = self.objects.require(Type::Secret, &object)?;
        let address = annotation(&secret, ADDRESS_ANNOTATION).into();
        self.cluster()?.ask(&mon::Add { name: name.into(), address }).await?;
        Ok(())
    }

    pub async fn remove_seed(&mut self, name: &str) -> Result<()> {
        let secret = self.objects.require(Type::Secret, &self.monitor_object(name))?;
        self.objects.merge(Type::Secret, &secret, json!({"data": {SEED_KEY: null}})).await
    }

    pub async fn remove_monitor(&mut self, name: &str) -> Result<()> {
        match self.cluster()?.ask(&mon::Rm { name: name.into() }).await {
            Err(error) if error.code == ErrorCode::NotFound => {}
            removed => removed?,
        }
        let object = self.monitor_object(name);
        self.delete(&Workload::Mon(name.into())).await?;
        for claim in Vec::from_iter(self.of_component(Type::PersistentVolumeClaim, "mon")) {
            if label(&claim, DAEMON_LABEL) == name {
                self.objects.delete(Type::PersistentVolumeClaim, super::api::name(&claim)).await?;
            }
        }
        self.objects.delete(Type::Service, &object).await?;
        self.objects.delete(Type::Secret, &object).await
    }
}
