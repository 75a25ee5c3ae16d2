//! The viewers' connections to the cluster: one for each entity, closed when it is idle.

use crate::cache::{Cache, Fetched};
use crate::sessions::Principal;
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_net::client::{ConnectError, Connection, connect};
use nacre_net::tls::{Credentials, MonAddress};
use nacre_types::EntityName;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

/// Beyond it, the least recently used connection is closed.
const CLIENTS_MAX: usize = 64;
/// Some pages query every OSD, and each open session takes memory in the monitor.
const OSD_SESSIONS_MAX: usize = 32;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// A tenant decides how large its listings are, and must not exhaust a monitor's memory.
const QUERY_BYTES_MAX: u64 = 16 << 20;

pub struct Client {
    principal: Rc<Principal>,
    connection: Connection,
    /// Replies that depend on the entity's capabilities.
    pub cache: Cache,
    used: Cell<Instant>,
}

impl Client {
    pub fn cluster(&self) -> Cluster {
        self.connection.cluster()
    }

    /// Runs a query, and cancels it if the connection receives too much meanwhile.
    pub async fn query<T>(
        self: Rc<Client>,
        read: impl AsyncFnOnce(Cluster) -> Result<T, OpError>,
    ) -> Fetched<T> {
        let received = || self.connection.messenger().bytes_received();
        let (before, mut read) = (received(), pin!(read(self.cluster())));
        std::future::poll_fn(|cx| match received() - before {
            bytes @ ..=QUERY_BYTES_MAX => read.as_mut().poll(cx).map_ok(|value| (value, bytes)),
            _ => {
                let reason = "this is more than 16 MiB of data: use the command line";
                Poll::Ready(Err(OpError::new(ErrorCode::TooLarge, reason)))
            }
        })
        .await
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
            && (client.principal.is_allowed)()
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
        client.cluster().limit_command_sessions(OSD_SESSIONS_MAX);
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
