//! `rados_t`: settings, and the connection that is made with them.

use crate::connection::{Connection, lock};
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result};
use nacre_client::Cluster;
use nacre_maps::Fence;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long a client stays on the blocklist by default, as in Ceph.
const BLOCKLIST_SECONDS: u32 = 3600;

pub struct Rados {
    /// This is also `rados_config_t`.
    pub config: Arc<Mutex<Config>>,
    connection: Mutex<Option<Arc<Connection>>>,
}

impl Rados {
    pub fn new(mut config: Config) -> Result<Rados> {
        config.parse_env(None)?;
        Ok(Rados { config: Arc::new(Mutex::new(config)), connection: Mutex::default() })
    }

    pub fn config(&self) -> Config {
        lock(&self.config).clone()
    }

    pub fn connection(&self) -> Result<Arc<Connection>> {
        Ok(lock(&self.connection).clone().ok_or(libc::ENOTCONN)?)
    }

    /// Runs `work` on the connection's thread, and waits for it.
    pub fn call<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Cluster) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.connection()?.call(async move |session| work(session.cluster.clone()).await)
    }

    /// Returns the arguments that are not settings.
    fn parse_arguments(&self, count: i32, arguments: Ptr<Text>) -> Result<Vec<Text>> {
        let arguments = arguments.slice(count.try_into().map_err(|_| libc::EINVAL)?)?;
        let words = arguments.iter().map(|word| word.text()).collect::<Result<Vec<_>>>()?;
        let rest = lock(&self.config).parse_arguments(&words)?;
        Ok(rest.into_iter().map(|at| arguments[at]).collect())
    }
}

export!(
    fn rados_create(cluster: Ptr<Handle<Rados>>, id: Text) -> i32 {
        let config = Config::new(None, id.optional()?.map(|id| format!("client.{id}")));
        cluster.required()?.set(Handle::new(Rados::new(config)?))
    }

    fn rados_create2(
        cluster: Ptr<Handle<Rados>>,
        cluster_name: Text,
        name: Text,
        _flags: u64,
    ) -> i32 {
        let name = name.text()?;
        let kind = name.split_once('.').map(|(kind, _)| kind);
        if !matches!(kind, Some("client" | "mon" | "osd" | "mds" | "mgr")) {
            return Err(Error::invalid(format!("'{name}' is not a name like client.admin")));
        }
        let config = Config::new(cluster_name.optional()?, Some(name));
        cluster.required()?.set(Handle::new(Rados::new(config)?))
    }

    fn rados_connect(cluster: Handle<Rados>) -> i32 {
        let cluster = cluster.get()?;
        let mut connection = lock(&cluster.connection);
        if connection.is_some() {
            return Err(libc::EISCONN.into());
        }
        *connection = Some(Connection::start(cluster.config())?);
        Ok(0)
    }

    // I/O contexts and images that are still open keep the connection.
    fn rados_shutdown(cluster: Handle<Rados>) {
        if let Ok(connection) = cluster.take().and_then(|cluster| cluster.connection()) {
            connection.call(async |session| super::calls::State::of(&session)?.close().await)?;
            connection.callbacks()?.flush();
        }
        Ok(())
    }

    fn rados_conf_read_file(cluster: Handle<Rados>, paths: Text) -> i32 {
        lock(&cluster.get()?.config).read_cluster_file(paths.optional()?.as_deref()).map(|()| 0)
    }

    fn rados_conf_parse_env(cluster: Handle<Rados>, variable: Text) -> i32 {
        lock(&cluster.get()?.config).parse_env(variable.optional()?.as_deref()).map(|()| 0)
    }

    fn rados_conf_set(cluster: Handle<Rados>, name: Text, value: Text) -> i32 {
        let cluster = cluster.get()?;
        lock(&cluster.config).set(&name.text()?, &value.text()?)?;
        if let Ok(connection) = cluster.connection() {
            let timeout = cluster.config().timeout("rados_mon_op_timeout");
            connection.spawn(async move |session| session.cluster.set_timeout(timeout))?;
        }
        Ok(0)
    }

    fn rados_conf_get(cluster: Handle<Rados>, name: Text, buffer: Buffer, room: usize) -> i32 {
        let value = lock(&cluster.get()?.config).get(&name.text()?)?;
        if value.len() >= room {
            return Err(libc::ENAMETOOLONG.into());
        }
        buffer.put_text(room, &value).map(|_| 0)
    }

    fn rados_conf_parse_argv(cluster: Handle<Rados>, count: i32, arguments: Ptr<Text>) -> i32 {
        cluster.get()?.parse_arguments(count.saturating_sub(1), arguments.add(1)).map(|_| 0)
    }

    fn rados_conf_parse_argv_remainder(
        cluster: Handle<Rados>,
        count: i32,
        arguments: Ptr<Text>,
        remainder: Ptr<Text>,
    ) -> i32 {
        let mut rest = cluster.get()?.parse_arguments(count, arguments)?;
        rest.resize(count as usize, Text::NULL);
        remainder.put(rest.len(), &rest).map(|_| 0)
    }

    fn rados_cct(cluster: Handle<Rados>) -> Handle<Mutex<Config>> {
        Ok(Handle::lend(&cluster.get()?.config))
    }

    fn rados_create_with_context(
        cluster: Ptr<Handle<Rados>>,
        config: Handle<Mutex<Config>>,
    ) -> i32 {
        let rados = Rados { config: config.get()?, connection: Mutex::default() };
        cluster.required()?.set(Handle::new(rados))
    }

    fn rados_version(major: Ptr<i32>, minor: Ptr<i32>, extra: Ptr<i32>) {
        major.offer(3);
        minor.offer(0);
        extra.offer(0);
        Ok(())
    }

    fn rados_cluster_fsid(cluster: Handle<Rados>, buffer: Buffer, room: usize) -> i32 {
        let cluster = cluster.get()?;
        match cluster.connection() {
            Ok(connection) => buffer.put_text(room, &connection.fsid),
            Err(_) => buffer.put_text(room, &cluster.config().credentials()?.fsid),
        }
    }

    fn rados_wait_for_latest_osdmap(cluster: Handle<Rados>) -> i32 {
        cluster.get()?.call(async |cluster| Ok(cluster.latest_osdmap().await.map(|_| 0)?))
    }

    fn rados_get_instance_id(cluster: Handle<Rados>) -> u64 {
        cluster.get()?.call(async |cluster| Ok(cluster.client_id().number))
    }

    // The name of a client's instance stands wherever Ceph has its address.
    fn rados_getaddrs(cluster: Handle<Rados>, address: Ptr<Text>) -> i32 {
        let name = cluster.get()?.call(async |cluster| Ok(cluster.run_name().to_string()))?;
        address.required()?.set(Text::new(&name))
    }

    fn rados_blocklist_add(cluster: Handle<Rados>, address: Text, seconds: u32) -> i32 {
        let who = address.text()?.parse().ok().filter(|who: &Fence| who.run.is_some());
        let who = who.ok_or_else(|| {
            Error::invalid("the address of a client has the form client.NAME:INSTANCE")
        })?;
        let seconds = if seconds == 0 { BLOCKLIST_SECONDS } else { seconds };
        cluster.get()?.call(async move |cluster| {
            cluster.blocklist_add(&who, Duration::from_secs(seconds.into())).await?;
            Ok(0)
        })
    }

    fn rados_blacklist_add(cluster: Handle<Rados>, address: Text, seconds: u32) -> i32 {
        Ok(rados_blocklist_add(cluster, address, seconds))
    }

    fn rados_buffer_free(buffer: Buffer) {
        buffer.free();
        Ok(())
    }
);
