//! The viewers' connections to the cluster: one for each entity, closed when it is idle.

use crate::cache::Cache;
use crate::sessions::Principal;
use nacre_client::Cluster;
use nacre_net::client::{ConnectError, Connection, connect};
use nacre_net::tls::{Credentials, MonAddress};
use nacre_types::EntityName;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Beyond it, the least recently used connection is closed.
const CLIENTS_MAX: usize = 64;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

pub struct Client {
    principal: Rc<Principal>,
    connection: Connection,
    /// Replies that depend on the entity's OSD capabilities.
    pub cache: Cache,
    used: Cell<Instant>,
}

impl Client {
    pub fn cluster(&self) -> Cluster {
        self.connection.cluster()
    }

    /// With the monitors of the newest monmap.
    pub fn credentials(&self) -> Credentials {
        let monitors = self.cluster().monitors().into_iter();
        let monitors = monitors.map(|(name, address)| MonAddress { name, address }).collect();
        Credentials { monitors, ..self.principal.credentials.current() }
    }
}

#[derive(Default)]
pub struct Clients(RefCell<BTreeMap<EntityName, Rc<Client>>>);

impl Clients {
    pub async fn of(&self, principal: &Rc<Principal>) -> Result<Rc<Client>, ConnectError> {
        let entity = &principal.credentials.entity;
        let known = self.0.borrow().get(entity).cloned();
        // It may belong to a removed entity of the same name.
        if let Some(client) = known
            && (Rc::ptr_eq(&client.principal, principal) || (client.principal.is_allowed)().await)
        {
            client.used.set(Instant::now());
            return Ok(client);
        }
        let client = Rc::new(Client {
            principal: principal.clone(),
            connection: connect(principal.credentials.current(), REQUEST_TIMEOUT).await?,
            cache: Cache::default(),
            used: Cell::new(Instant::now()),
        });
        let mut all = self.0.borrow_mut();
        if all.len() >= CLIENTS_MAX {
            let oldest = all.values().map(|client| client.used.get()).min();
            all.retain(|_, client| Some(client.used.get()) != oldest);
        }
        all.insert(entity.clone(), client.clone());
        Ok(client)
    }

    pub fn drop_unused(&self, idle: Duration) {
        let mut all = self.0.borrow_mut();
        all.retain(|_, client| client.used.get().elapsed() < idle);
        all.values().for_each(|client| client.cache.drop_unused(idle));
    }
}
