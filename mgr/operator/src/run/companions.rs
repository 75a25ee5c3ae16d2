//! Rook's smaller kinds in the operator's namespace. The planner does not know them.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use nacre_admin::auth;
use nacre_client::{ErrorCode, OpError, if_found};
use nacre_types::EntityName;
use serde_json::{Value, json};

use super::api::{Type, annotation, is_deleting, label, name, text};
use super::credentials::keyring;
use super::custom::{finalizer_patch, has_finalizer};
use super::objects::{Objects, hash};
use super::round::Round;
use super::secrets::{self, encode};
use super::status;
use super::storage::find_entity;
use super::stuck_pods::Reasons;
use super::users::{close_account, key_id};
use crate::planner::Progress;
use crate::render::KEYRING_KEY;
use crate::render::nfs::OWNER_LABEL;
use crate::resources::companions::{
    Account, Client, Companion, CosiDriver, FilesystemMirror, Group, Namespace,
};
use crate::resources::nfs::Nfs;
use crate::resources::{Invalid, Phase};

pub const KINDS: [&str; 7] = [
    Account::KIND,
    Client::KIND,
    CosiDriver::KIND,
    FilesystemMirror::KIND,
    Group::KIND,
    Namespace::KIND,
    Nfs::KIND,
];
/// On a client's Secret: the hash of the caps and the credential that it was last written for.
const APPLIED_ANNOTATION: &str = "nacre.io/applied";

/// Stops the NFS servers and releases deleted resources, once there is no cluster any more.
pub async fn release_all(objects: &mut Objects) -> Result<()> {
    super::nfs::stop_servers(objects, &[Type::Deployment, Type::Secret], &|_| true).await?;
    for of in KINDS.map(Type::Rook) {
        for object in objects.complete_list(of).unwrap_or_default() {
            if is_deleting(&object) && has_finalizer(&object) {
                let is_own = |it: &Value| label(it, OWNER_LABEL) == name(&object);
                if of == Type::Rook(Nfs::KIND) {
                    super::nfs::stop_servers(objects, &[Type::Service], &is_own).await?;
                }
                objects.merge(of, &object, finalizer_patch(&object, false)).await?;
            }
        }
    }
    Ok(())
}

fn refuse<T>(why: impl Into<String>) -> Result<T> {
    Err(Invalid(why.into()).into())
}

/// Whether the operator or the cluster refuses the spec.
fn is_invalid(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref().map(|error: &OpError| error.code);
    error.is::<Invalid>() || code == Some(ErrorCode::InvalidArgument)
}

/// The name in the pool of a `CephBlockPoolRadosNamespace`.
fn namespace_of(object: &Value) -> &str {
    object["spec"]["name"].as_str().filter(|it| !it.is_empty()).unwrap_or(name(object))
}

impl Round<'_> {
    /// Returns whether any of them is progressing.
    pub async fn reconcile_companions(
        &mut self,
        is_available: bool,
        stuck: &Reasons,
    ) -> Result<bool> {
        let mut is_progressing = false;
        for kind in KINDS {
            for object in self.objects.complete_list(Type::Rook(kind)).unwrap_or_default() {
                let mut ignored = Vec::new();
                let outcome = match is_available {
                    _ if self.spec.external.enable => refuse(super::external::REFUSAL),
                    true if is_deleting(&object) => self.remove_companion(kind, &object).await,
                    true => self.set_up_companion(kind, &object, &mut ignored, stuck).await,
                    false
                        if object["status"]["observedGeneration"]
                            == object["metadata"]["generation"] =>
                    {
                        continue;
                    }
                    false => Err(anyhow::anyhow!("waiting until the cluster serves")),
                };
                let (phase, message) = match &outcome {
                    Ok(_) => (Phase::Ready, String::new()),
                    Err(error) if is_deleting(&object) => (Phase::Deleting, format!("{error:#}")),
                    Err(error) if is_invalid(error) => (Phase::Failure, error.to_string()),
                    Err(error) => (Phase::Progressing, format!("{error:#}")),
                };
                is_progressing |= phase == Phase::Progressing;
                let (progress, details) =
                    (Progress { phase, message }, json!({"info": outcome.ok()}));
                status::write_object(
                    self.objects,
                    Type::Rook(kind),
                    &object,
                    &ignored,
                    progress,
                    &details,
                )
                .await?;
            }
        }
        Ok(is_progressing)
    }

    /// Returns the `info` of its status.
    async fn set_up_companion(
        &mut self,
        kind: &'static str,
        object: &Value,
        ignored: &mut Vec<String>,
        stuck: &Reasons,
    ) -> Result<Value> {
        fn parse<C: Companion>(object: &Value, ignored: &mut Vec<String>) -> Result<C> {
            let parsed = C::parse(&object["spec"])?;
            *ignored = parsed.ignored;
            Ok(parsed.spec)
        }
        let cluster_id = self.context.namespace;
        match kind {
            Account::KIND => self.set_up_account(object, parse(object, ignored)?).await,
            Client::KIND => self.set_up_client(object, parse(object, ignored)?).await,
            CosiDriver::KIND => {
                match parse::<CosiDriver>(object, ignored)?.deployment_strategy.as_deref() {
                    None | Some("Auto" | "Always") => Ok(Value::Null),
                    Some(_) => refuse(
                        "spec.deploymentStrategy: use Auto or Always. To turn COSI off, delete its classes",
                    ),
                }
            }
            FilesystemMirror::KIND => {
                parse::<FilesystemMirror>(object, ignored).map(|_| Value::Null)
            }
            Group::KIND => {
                let Group { filesystem_name } = parse(object, ignored)?;
                let exists = self.desired.filesystems.contains_key(&filesystem_name);
                ensure!(exists, "waiting for the file system {filesystem_name}");
                Ok(json!({"clusterID": cluster_id}))
            }
            Nfs::KIND => {
                let spec: Nfs = parse(object, ignored)?;
                spec.validate(name(object))?;
                self.add_finalizer(kind, object).await?;
                self.set_up_nfs(name(object), spec, stuck).await
            }
            _ => {
                let spec: Namespace = parse(object, ignored)?;
                let namespace = spec.name.as_deref().unwrap_or(name(object));
                // The deletion of either would remove the namespace of both.
                let is_owner = |other: &Value| {
                    has_finalizer(other)
                        && other["spec"]["blockPoolName"] == spec.block_pool_name
                        && namespace_of(other) == namespace
                };
                let owner = self.objects.all(Type::Rook(kind)).find(is_owner);
                if let Some(owner) = owner.filter(|_| !has_finalizer(object)) {
                    return refuse(format!("{} has this namespace: use another", name(&owner)));
                }
                let pool = self
                    .cluster()?
                    .pool(&spec.block_pool_name)
                    .await
                    .context("waiting for its pool")?;
                self.add_finalizer(kind, object).await?;
                if !pool.image_namespaces().await?.iter().any(|known| known == namespace) {
                    pool.create_image_namespace(namespace).await?;
                }
                Ok(json!({"clusterID": format!("{cluster_id}/{namespace}")}))
            }
        }
    }

    async fn add_finalizer(&mut self, kind: &'static str, object: &Value) -> Result<()> {
        if has_finalizer(object) {
            return Ok(());
        }
        self.objects.merge(Type::Rook(kind), object, finalizer_patch(object, true)).await
    }

    /// The names of an account and of its Secret. No `ObjectStoreUser` has an underscore.
    fn account_names(&self, object: &Value) -> (String, String) {
        (
            format!("account_{}", name(object)),
            self.context.name(&format!("object-root-user-{}", name(object))),
        )
    }

    async fn set_up_account(
        &mut self,
        object: &Value,
        Account { store }: Account,
    ) -> Result<Value> {
        let ((account, secret), endpoint) =
            (self.account_names(object), encode(&self.endpoint(&store)?));
        if self
            .objects
            .get(Type::Secret, &secret)
            .is_none_or(|seen| seen["data"]["Endpoint"] != endpoint)
        {
            self.add_finalizer(Account::KIND, object).await?;
            let (accounts, id) = (self.open_store(&store).await?, key_id(&secret));
            if !accounts.has_user(&account).await? {
                accounts.restore_user(&account).await?;
            }
            let key = self.ensure_key(&accounts, &account, &id, None).await?;
            let data =
                json!({"AccessKey": encode(&id), "SecretKey": encode(&key), "Endpoint": endpoint});
            self.objects.put_secret(self.context.metadata(&secret, "object-account"), data).await?;
        }
        Ok(json!({"account": account, "secretName": secret}))
    }

    fn client_names(&self, object: &Value) -> Result<(EntityName, String)> {
        let name = name(object);
        Ok((format!("client.{name}").parse()?, self.context.name(&format!("client-{name}"))))
    }

    async fn set_up_client(&mut self, object: &Value, spec: Client) -> Result<Value> {
        let ((entity, secret), cluster) = (self.client_names(object)?, self.cluster()?);
        let caps = self
            .administration
            .translate_caps(spec.caps)
            .or_else(|why| refuse(format!("spec.caps: {why:#}")))?;
        let (user, seen) = (name(object), self.objects.get(Type::Secret, &secret));
        let is_reserved =
            ["admin", "csi", "dashboard", "prometheus"].contains(&user) || user.starts_with("s3-");
        // The finalizer shows that the entity is this resource's, which removes it in the end.
        if is_reserved
            || !has_finalizer(object)
                && seen.is_none()
                && find_entity(&cluster, &entity).await?.is_some()
        {
            return refuse(format!("{entity} belongs to something else: use another name"));
        }
        self.add_finalizer(Client::KIND, object).await?;
        let applied = |seen: &Value| hash(&json!([caps, seen["data"][KEYRING_KEY]]));
        if seen.as_ref().is_none_or(|seen| annotation(seen, APPLIED_ANNOTATION) != applied(seen)) {
            let credentials = match &seen {
                Some(seen) => secrets::credentials(seen)?,
                None => self.issue(&entity.to_string(), Some(caps.clone())).await?,
            };
            cluster.ask(&auth::Caps { entity: entity.into(), caps: caps.clone() }).await?;
            let (key, mut data) =
                (encode(&self.administration.ceph_key(&credentials)?), keyring(&credentials));
            (data[user], data["userKey"], data["userID"]) = (key.clone(), key, encode(user));
            let mut metadata = self.context.metadata(&secret, "client");
            metadata["annotations"][APPLIED_ANNOTATION] = applied(&json!({"data": data})).into();
            self.objects.put_secret(metadata, data).await?;
        }
        Ok(json!({"secretName": secret}))
    }

    /// It reads only fields that cannot be changed, so a mistake in the others does not stop it.
    async fn remove_companion(&mut self, kind: &'static str, object: &Value) -> Result<Value> {
        let (cluster, spec) = (self.cluster()?, &object["spec"]);
        match kind {
            _ if !has_finalizer(object) => bail!("waiting for other finalizers"),
            Account::KIND => {
                let ((account, secret), pool) =
                    (self.account_names(object), crate::planner::store_pool(text(&spec["store"])));
                if if_found(cluster.pool(&pool).await)?.is_some() {
                    close_account(&self.open_store(text(&spec["store"])).await?, &account).await?;
                }
                self.objects.delete(Type::Secret, &secret).await?;
            }
            Client::KIND => {
                let (entity, secret) = self.client_names(object)?;
                self.objects.delete(Type::Secret, &secret).await?;
                if_found(cluster.ask(&auth::Rm { entity: entity.into() }).await)?;
            }
            Nfs::KIND => self.remove_nfs(name(object)).await?,
            _ => {
                let namespace = namespace_of(object);
                if let Some(pool) = if_found(cluster.pool(text(&spec["blockPoolName"])).await)? {
                    // A name that is not valid was never created.
                    if pool.image_namespaces().await?.iter().any(|known| known == namespace) {
                        let advice = |error: OpError| {
                            if error.code != ErrorCode::NotEmpty {
                                return error.into();
                            }
                            let place = format!("{}/{namespace}", pool.name());
                            anyhow!(
                                "{error}. See `nacre image ls {place}` and `nacre image trash ls {place}`"
                            )
                        };
                        pool.remove_image_namespace(namespace).await.map_err(advice)?;
                    }
                }
            }
        }
        self.objects.merge(Type::Rook(kind), object, finalizer_patch(object, false)).await?;
        tracing::info!("action: release the {kind} {}", name(object));
        bail!("it is removed")
    }
}
