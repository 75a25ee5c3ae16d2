//! `CephNFS`. A mistake in a spec leaves the servers as they were.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use nacre_admin::auth;
use nacre_client::fs::subvolume::Subvolumes;
use nacre_client::if_found;
use nacre_types::{EntityName, Epoch};
use serde_json::{Value, json};

use super::api::{Type, annotation, label, name};
use super::credentials::{client_caps, keyring};
use super::objects::{Objects, hash};
use super::round::Round;
use super::storage::find_entity;
use super::stuck_pods::Reasons;
use super::workloads::rollout;
use crate::render::nfs::{self, OWNER_LABEL};
use crate::render::{self, csi::NODES_POOL};
use crate::resources::Invalid;
use crate::resources::nfs::{Export, Nfs, SERVERS};

/// On the servers' Secret: the hash of the caps that its entity has been given.
const CAPS_ANNOTATION: &str = "nacre.io/applied";
/// On a server's Deployment: the IDs of its exports, as JSON.
const EXPORTS_ANNOTATION: &str = "nacre.io/exports";

/// Deletes the objects of the servers that `is_unwanted` selects.
pub async fn stop_servers(
    objects: &mut Objects,
    types: &[Type],
    is_unwanted: &dyn Fn(&Value) -> bool,
) -> Result<()> {
    for &of in types {
        for object in Vec::from_iter(objects.all(of)) {
            if label(&object, render::COMPONENT_LABEL) == nfs::COMPONENT && is_unwanted(&object) {
                objects.delete(of, name(&object)).await?;
            }
        }
    }
    Ok(())
}

impl Round<'_> {
    /// The ID and the data pool of what an export names, and whether its file system has an MDS.
    async fn find_tree(&self, export: &Export) -> Result<Option<(u32, String, bool)>> {
        let (cluster, fs) = (self.cluster()?, &export.filesystem_name);
        let map = cluster.fsmap_after(Epoch::ZERO, cluster.timeout()).await?;
        let Some((id, found)) = map.by_name(fs) else { return Ok(None) };
        let pool = cluster.pool_of_id(found.data_pool).await?.name().to_string();
        let is_served = map.server_of(id).is_some();
        let id = match &export.subvolume {
            Some(name) => if_found(Subvolumes::new(&cluster, fs).get(name).await)?.map(|it| it.id),
            None => Some(id),
        };
        Ok(id.map(|id| (id, pool, is_served)))
    }

    fn nfs_names(&self, name: &str) -> Result<(EntityName, String)> {
        let secret = self.context.name(&format!("{}-{name}", nfs::COMPONENT));
        Ok((format!("client.{}", nfs::user(name)).parse()?, secret))
    }

    async fn grant_nfs(&mut self, name: &str, grants: BTreeSet<String>) -> Result<()> {
        let (entity, secret) = self.nfs_names(name)?;
        let caps = client_caps(&Vec::from_iter(grants).join(", "));
        if !self.has_secret(&secret) {
            let data = keyring(&self.issue(&entity.to_string(), Some(caps.clone())).await?);
            self.objects.put_secret(self.context.metadata(&secret, nfs::COMPONENT), data).await?;
        }
        let seen = self.objects.require(Type::Secret, &secret)?;
        let wanted = hash(&json!([caps, seen["metadata"]["uid"]]));
        if annotation(&seen, CAPS_ANNOTATION) == wanted {
            return Ok(());
        } else if find_entity(&self.cluster()?, &entity).await?.is_none() {
            self.objects.delete(Type::Secret, &secret).await?;
            bail!("replacing the credential of a restored Secret");
        }
        // A change that is interrupted and then reverted must be made again.
        self.mark(&secret, CAPS_ANNOTATION, "").await?;
        self.cluster()?.ask(&auth::Caps { entity: entity.into(), caps }).await?;
        self.mark(&secret, CAPS_ANNOTATION, &wanted).await
    }

    /// Returns the `info` of its status. A new export that cannot be mounted is left out, because
    /// the servers would not start with it.
    pub async fn set_up_nfs(&mut self, own: &str, spec: Nfs, stuck: &Reasons) -> Result<Value> {
        let record =
            |it| format!("allow rwx pool={NODES_POOL} namespace={}", nfs::node_id(own, it));
        let mut grants = BTreeSet::from_iter(spec.servers().iter().copied().map(record));
        let (mut blocks, mut missing) = (BTreeMap::new(), Vec::new());
        let first = self.objects.get(Type::Deployment, &format!("{}-a", self.nfs_names(own)?.1));
        let present = annotation(first.as_ref().unwrap_or(&Value::Null), EXPORTS_ANNOTATION);
        let present: Vec<u64> = serde_json::from_str(present).unwrap_or_default();
        for export in &spec.exports {
            let found = self.find_tree(export).await?;
            let found = found
                .map(|(tree, pool, is_served)| (nfs::export_id(export, tree), pool, is_served));
            // An export stays through a failover of its MDS, so that clients keep their handles.
            let Some((id, pool, _)) = found.filter(|it| it.2 || present.contains(&it.0)) else {
                missing.push(export.pseudo_path.as_str());
                continue;
            };
            if blocks.insert(id, nfs::export_block(own, export, id)).is_some() {
                let path = &export.pseudo_path;
                bail!(Invalid(format!("spec.exports: {path} gets another's ID; change its path")));
            }
            grants.insert(format!("allow rw pool={pool}"));
        }
        self.grant_nfs(own, grants).await?;
        let is_surplus = |it: &Value| {
            label(it, OWNER_LABEL) == own && !spec.servers().contains(&label(it, "instance"))
        };
        stop_servers(self.objects, &[Type::Deployment, Type::Service], &is_surplus).await?;
        let ids = json!(Vec::from_iter(blocks.keys())).to_string();
        let (exports, mut services) = (String::from_iter(blocks.into_values()), Vec::new());
        for letter in spec.servers() {
            let [mut daemon, service] =
                nfs::server(&self.context, self.image, [own, letter], &spec.server, &exports);
            daemon["metadata"]["annotations"][EXPORTS_ANNOTATION] = ids.as_str().into();
            render::tune(&mut daemon, &self.tuning);
            let rules = spec.server.placement.over(&self.spec.placement.all);
            render::scheduling::schedule(&mut daemon, &rules);
            self.add_pull_secrets(&mut daemon);
            services.push(name(&service).to_owned());
            self.objects.apply(service).await?;
            self.objects.apply(daemon).await?;
        }
        let missing = missing.join(", ");
        ensure!(missing.is_empty(), "waiting for the file system or subvolume of {missing}");
        for (letter, server) in spec.servers().iter().zip(&services) {
            let (is_ready, _) =
                rollout(Type::Deployment, &self.objects.require(Type::Deployment, server)?, 0);
            let why = stuck.of_workload(&format!("{}-{own}-{letter}", nfs::COMPONENT));
            let why = why.map(|why| format!("; {why}")).unwrap_or_default();
            ensure!(is_ready, "waiting for the pod of {server}{why}");
        }
        Ok(json!({"services": services.join(" ")}))
    }

    pub async fn remove_nfs(&mut self, own: &str) -> Result<()> {
        let ((entity, secret), cluster) = (self.nfs_names(own)?, self.cluster()?);
        let is_own = |it: &Value| label(it, OWNER_LABEL) == own;
        stop_servers(self.objects, &[Type::Deployment, Type::Service], &is_own).await?;
        self.objects.delete(Type::Secret, &secret).await?;
        if_found(cluster.ask(&auth::Rm { entity: entity.into() }).await)?;
        for letter in SERVERS {
            let records =
                cluster.pool(NODES_POOL).await?.with_namespace(&nfs::node_id(own, letter));
            for record in records.list("").await? {
                if_found(records.object(&record.name).remove().await)?;
            }
        }
        Ok(())
    }
}
