//! `[POOL/[NAMESPACE/]]NAME[@SNAP]`, whose missing parts come from options, and opening what it names.

use crate::arguments::Arguments;
use futures_util::future::{Either, LocalBoxFuture, select};
use nacre_ceph::{Error, Result, images};
use nacre_client::image::Disk;
use nacre_client::{Cluster, OpenOptions, Pool};
use nacre_volumes::image_spec::ImageSpec;
use std::pin::pin;
use std::time::Duration;

#[derive(Clone, Default)]
pub struct Spec {
    pub pool: String,
    pub namespace: String,
    pub name: String,
    pub snapshot: Option<String>,
    timeout: Option<Duration>,
}

pub fn unwanted_snapshot() -> Error {
    Error::invalid("a snapshot was named, but this command takes none there")
}

impl Spec {
    pub fn default_pool(arguments: &Arguments) -> Spec {
        let config = &arguments.config;
        Spec {
            pool: config.text("rbd_default_pool"),
            timeout: config.timeout("rados_osd_op_timeout"),
            ..Spec::default()
        }
    }

    /// The pool and namespace in the options or in the operand `POOL`.
    pub fn place(arguments: &Arguments) -> Spec {
        Spec::default_pool(arguments).moved(arguments.get("pool"), arguments.get("namespace"))
    }

    pub fn of(arguments: &Arguments, operand: &str) -> Result<Spec> {
        let snapshot = arguments.get("snap").map(String::from);
        let spec = Spec { snapshot: snapshot.clone(), ..Spec::place(arguments) }
            .named(arguments.need(operand)?)?;
        if snapshot.is_some() && snapshot != spec.snapshot {
            return Err(Error::invalid("two different snapshots were named"));
        }
        Ok(spec)
    }

    /// A destination, which is in this pool unless it or the options name another.
    pub fn destination(&self, arguments: &Arguments, text: &str) -> Result<Spec> {
        let place = self.clone().moved(arguments.get("dest-pool"), arguments.get("dest-namespace"));
        let spec = Spec { snapshot: None, ..place }.named(text)?;
        if spec.snapshot.is_some() { Err(unwanted_snapshot()) } else { Ok(spec) }
    }

    fn moved(self, path: Option<&str>, namespace: Option<&str>) -> Spec {
        let (path, namespace) = (path.unwrap_or(&self.pool), namespace.unwrap_or(&self.namespace));
        let (pool, namespace) = path.split_once('/').unwrap_or((path, namespace));
        Spec { pool: pool.into(), namespace: namespace.into(), ..self }
    }

    pub fn named(self, text: &str) -> Result<Spec> {
        let (rest, snapshot) = text.split_once('@').map_or((text, None), |(a, b)| (a, Some(b)));
        if text.split(['/', '@']).any(str::is_empty) || rest.matches('/').count() > 2 {
            return Err(Error::invalid(format!("invalid spec '{text}'")));
        }
        let (path, name) = rest.rsplit_once('/').map_or((None, rest), |(a, b)| (Some(a), b));
        let place = self.moved(path, None);
        Ok(Spec {
            name: name.into(),
            snapshot: snapshot.map(String::from).or(place.snapshot),
            ..place
        })
    }

    pub fn snapshot(&self) -> Result<&str> {
        self.snapshot.as_deref().ok_or_else(|| Error::invalid("snapshot name was not specified"))
    }

    pub fn path(&self) -> String {
        format!("{}/{}", self.pool, self.namespace).trim_end_matches('/').into()
    }

    pub fn to_nacre(&self) -> ImageSpec {
        ImageSpec { pool: self.path(), image: self.name.clone(), snapshot: self.snapshot.clone() }
    }

    /// The operand `DEST` of a rename.
    pub fn new_name(&self, arguments: &Arguments) -> Result<String> {
        let new = self.destination(arguments, arguments.need("dest")?)?;
        match new.path() == self.path() {
            true => Ok(new.name),
            false => Err(Error::invalid(
                "a rename stays in its pool and namespace: move images with `nacre image mv`",
            )),
        }
    }

    pub async fn pool(&self, cluster: &Cluster) -> Result<Pool> {
        let pool = cluster.image_pool(&self.path()).await.map_err(Error::from);
        let failed =
            |it: Error| Error::new(it.errno, format!("error opening pool '{}': {it}", self.path()));
        Ok(pool.map_err(failed)?.with_timeout(self.timeout))
    }

    /// Whether the image is partly copied or removed. It then counts as having no snapshots,
    /// because Proxmox lists and purges those before it removes an image.
    pub async fn is_partial(&self, cluster: &Cluster) -> Result<bool> {
        let info = self.pool(cluster).await?.image_info(&self.name).await;
        Ok(info.is_ok_and(|info| info.incomplete || info.removing))
    }

    /// Opens the image itself for changes, or the image or snapshot for reading. Pass it to [`using`].
    pub async fn open(&self, cluster: &Cluster, read_only: bool) -> Result<Disk> {
        let (pool, snapshot) =
            (self.pool(cluster).await?, self.snapshot.clone().filter(|_| read_only));
        let options = OpenOptions { read_only, snapshot, ..images::open_options() };
        let open =
            async { Ok(Disk::open(&pool, &pool.image_info(&self.name).await?.id, options).await?) };
        open.await.map_err(|it: Error| {
            Error::new(it.errno, format!("error opening image {}: {it}", self.name))
        })
    }
}

/// Replies to the image's other clients during `work`, and then closes the disk.
pub async fn using(disk: &Disk, work: LocalBoxFuture<'_, Result<()>>) -> Result<()> {
    let work = async { work.await.and(disk.close().await.map_err(Error::from)) };
    match select(pin!(work), Box::pin(disk.run())).await {
        Either::Left((result, _)) => result,
        Either::Right(((), work)) => work.await,
    }
}
