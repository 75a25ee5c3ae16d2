//! `rados_t`: settings, and the connection that is made with them.

use crate::connection::{Connection, lock};
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result};
use std::sync::{Arc, Mutex};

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
        if !name.contains('.') {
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
        cluster.release()
    }

    fn rados_conf_read_file(cluster: Handle<Rados>, paths: Text) -> i32 {
        lock(&cluster.get()?.config).read_file(paths.optional()?.as_deref()).map(|()| 0)
    }

    fn rados_conf_parse_env(cluster: Handle<Rados>, variable: Text) -> i32 {
        lock(&cluster.get()?.config).parse_env(variable.optional()?.as_deref()).map(|()| 0)
    }

    fn rados_conf_set(cluster: Handle<Rados>, name: Text, value: Text) -> i32 {
        lock(&cluster.get()?.config).set(&name.text()?, &value.text()?).map(|()| 0)
    }

    fn rados_conf_get(cluster: Handle<Rados>, name: Text, buffer: Buffer, room: usize) -> i32 {
        let value = lock(&cluster.get()?.config).get(&name.text()?)?;
        if value.len() >= room {
            return Err(libc::ENAMETOOLONG.into());
        }
        buffer.put_text(room, &value).map(|_| 0)
    }
);
