//! A pool's `mirroring`, with Rook's names for its Secret and its status, and `CephRBDMirror`.

use anyhow::Result;
use nacre_admin::job::{self, Id, Job};
use serde_json::{Value, json};

use super::api::{Type, annotation};
use super::custom::Custom;
use super::jobs::Setups;
use super::round::Round;
use super::storage::Report;
use super::{secrets, status};
use crate::planner::Progress;
use crate::render::TOKEN_KEY;
use crate::resources::spec::Any;
use crate::resources::{Mirroring, Phase, check_rbd_mirror};

/// On the token's Secret, once the spec has named a peer.
const PEER_ANNOTATION: &str = "nacre.io/has-peer";
/// On the same, the generation of the token's CA, unless that is the cluster's first.
const CA_ANNOTATION: &str = "nacre.io/ca";

pub fn token_secret(pool: &str) -> String {
    format!("pool-peer-token-{pool}")
}

impl Round<'_> {
    /// Sets up or ends the mirroring of a ready pool, and adds to the `details` of its status.
    pub async fn reconcile_mirror(
        &mut self,
        setups: &mut Setups,
        pool: &Custom,
        report: Option<&Report>,
        details: &mut Value,
    ) -> Result<()> {
        let (name, secret) = (pool.name(), token_secret(pool.name()));
        let id = Id::new(job::Kind::Mirror, name);
        let wanted = match &pool.spec {
            Some(Any::BlockPool(spec)) => spec.mirroring()?,
            _ => None,
        };
        self.end_unwanted_peering(setups, name, wanted.as_ref()).await?;
        let Some(wanted) = &wanted else { return Ok(()) };
        self.issue_token(name, wanted, report).await?;
        details["info"]["rbdMirrorBootstrapPeerSecretName"] = secret.as_str().into();
        let (mut token, mut version) = (None, Value::Null);
        if let Some(peer) = &wanted.peer_secret {
            let mut peer = self.given_secret(peer).await?;
            token = Some(secrets::read(&peer, TOKEN_KEY)?);
            version = peer["metadata"]["resourceVersion"].take();
            self.mark(&secret, PEER_ANNOTATION, "true").await?;
        }
        let work = self.administration.mirror(self.cluster()?, name.into(), wanted.clone(), token);
        let inputs = json!([wanted.all, wanted.every_seconds, version]);
        let job = self.set_up(setups, &id, &secret, inputs, work).await?;
        details["mirroringStatus"] = mirroring_status(&job);
        Ok(())
    }

    /// A peer that is taken out of the spec loses its access, also if mirroring stays enabled.
    async fn end_unwanted_peering(
        &mut self,
        setups: &mut Setups,
        pool: &str,
        wanted: Option<&Mirroring>,
    ) -> Result<()> {
        let secret = token_secret(pool);
        let Some(seen) = self.objects.get(Type::Secret, &secret) else { return Ok(()) };
        let had_peer = !annotation(&seen, PEER_ANNOTATION).is_empty();
        if wanted.is_some_and(|it| it.peer_secret.is_some() || !had_peer) {
            return Ok(());
        }
        setups.cancel(&secret);
        self.end_peering(pool).await
    }

    /// Removes the peer and revokes the tokens, if the operator has set them up.
    pub async fn end_peering(&mut self, pool: &str) -> Result<()> {
        let secret = token_secret(pool);
        if !self.has_secret(&secret) {
            return Ok(());
        }
        self.administration.stop_mirroring(self.cluster()?, pool.into()).await?;
        self.objects.delete(Type::Secret, &secret).await
    }

    /// A token is replaced only once its CA is gone. An earlier one would hide from `nacre ca
    /// rotate` that the peer has no new certificate.
    async fn issue_token(
        &mut self,
        pool: &str,
        wanted: &Mirroring,
        report: Option<&Report>,
    ) -> Result<()> {
        let (secret, generation) = (token_secret(pool), self.admin()?.newest_ca());
        let ca = if generation == 0 { String::new() } else { generation.to_string() };
        let (seen, is_settled) = (
            self.objects.get(Type::Secret, &secret),
            report.is_some_and(|it| !it.keys.is_ca_rotating),
        );
        if seen.as_ref().is_some_and(|seen| !is_settled || annotation(seen, CA_ANNOTATION) == ca) {
            return Ok(());
        }
        let token = self.administration.mirror_token(self.cluster()?, pool.into(), wanted.clone());
        let data =
            json!({TOKEN_KEY: secrets::encode(&token.await?), "pool": secrets::encode(pool)});
        match seen {
            Some(seen) => self.objects.merge(Type::Secret, &seen, json!({"data": data})).await?,
            None => self.objects.put_secret(self.context.metadata(&secret, "mirror"), data).await?,
        }
        self.mark(&secret, CA_ANNOTATION, &ca).await
    }

    /// These resources start nothing, because the monitors do the work.
    pub async fn reconcile_rbd_mirrors(&mut self) -> Result<()> {
        for object in self.objects.complete_list(Type::RbdMirror).unwrap_or_default() {
            let (phase, message, ignored) = match check_rbd_mirror(&object["spec"]) {
                Ok(ignored) => (Phase::Ready, String::new(), ignored),
                Err(invalid) => (Phase::Failure, invalid.0, Vec::new()),
            };
            let (progress, of) = (Progress { phase, message }, Type::RbdMirror);
            status::write_object(self.objects, of, &object, &ignored, progress, &Value::Null)
                .await?;
        }
        Ok(())
    }
}

fn mirroring_status(job: &Job) -> Value {
    let health = match job {
        Job { split_brains: 1.., .. } | Job { problem: Some(_), .. } => "ERROR",
        _ if job.late || job.rules.paused || job.point_ms.is_none() => "WARNING",
        _ => "OK",
    };
    // An idle operator writes nothing, so the status does not follow each run.
    let details = if health == "OK" { "" } else { job.problem.as_deref().unwrap_or(job.state()) };
    json!({"summary": {"health": health}, "details": details})
}
