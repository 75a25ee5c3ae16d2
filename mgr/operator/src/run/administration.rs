//! Procedures that the operator shares with the command line, and that the binary provides.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::future::LocalBoxFuture;
use nacre_admin::auth::Entity;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_net::tls::Credentials;
use nacre_types::OsdId;

use crate::resources::{BackupScheduleSpec, Mirroring};

/// The result of a procedure that waits for the cluster.
pub type Pending<'a, T> = LocalBoxFuture<'a, Result<T>>;

/// Administration that takes more than a command to the monitors.
pub trait Administration {
    /// Fails if the program has a reason of its own not to stop `osds`. The operator also asks
    /// `osd ok-to-stop`, for which the client library queries the OSDs.
    fn check_stoppable(&self, _admin: Credentials, _osds: Vec<OsdId>) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// The token with which Prometheus reads metrics as `entity`.
    fn scrape_token(&self, cluster: Cluster, entity: Entity) -> Pending<'_, String>;

    /// Gives the S3 account `user` a key with the ID `id`, and returns its secret key.
    fn create_key<'a>(&self, store: &'a Store, user: &'a str, id: &'a str) -> Pending<'a, String>;

    /// The secret key of the S3 key `id`, from the form in which it is stored.
    fn unseal<'a>(&self, store: &'a Store, id: &'a str, sealed: &'a [u8]) -> Pending<'a, String>;

    /// A token with which another cluster becomes the peer of `pool`.
    fn mirror_token(&self, _: Cluster, _pool: String, _: Mirroring) -> Pending<'static, String> {
        unsupported()
    }

    /// Sets up the job `mirror/POOL`, and adds the peer that has issued `token`.
    fn mirror(
        &self,
        _: Cluster,
        _pool: String,
        _: Mirroring,
        _token: Option<String>,
    ) -> Pending<'static, ()> {
        unsupported()
    }

    /// Removes the job and the peer of `pool`, if it has them.
    fn stop_mirroring(&self, _: Cluster, _pool: String) -> Pending<'static, ()> {
        unsupported()
    }

    /// Sets up the repository `name`, and the jobs `backup/NAME` and `verify/NAME`.
    fn schedule_backup(
        &self,
        _: Cluster,
        _name: String,
        _: BackupScheduleSpec,
        _secret: BTreeMap<String, String>,
    ) -> Pending<'static, ()> {
        unsupported()
    }
}

fn unsupported<T: 'static>() -> Pending<'static, T> {
    Box::pin(async { anyhow::bail!("this program has neither mirroring nor backups") })
}
