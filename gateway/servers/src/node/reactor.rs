//! What each reactor of the node daemon has: a client, and the devices that it serves.

use nacre_gateway::reactors;
use nacre_net::client::{Connection, connect};
use nacre_net::tls::Credentials;
use nacre_node::keeper::Keeper;
use nacre_node::{Config, Local, Node};
use nacre_volumes::disks::ImageDisks;
use nacre_volumes::membership::Membership;
use nacre_volumes::served_image::Writers;
use nacre_volumes::volumes::Catalogue;
use std::rc::Rc;
use std::time::Duration;

#[derive(Clone)]
pub struct Settings {
    pub credentials: Credentials,
    pub timeout: Duration,
    pub pool: String,
    pub nodes_pool: Option<String>,
    pub node_name: Option<String>,
    pub volumes_max: u32,
    pub config: Config,
    pub keeper: Keeper,
}

pub struct Reactor {
    pub connection: Connection,
    pub images: Rc<Catalogue>,
    /// Every reactor records its writers there. Only the main thread keeps the lease.
    pub membership: Option<Rc<Membership>>,
    pub node: Rc<Node>,
}

impl Settings {
    /// Sets up the calling thread, without waiting for the cluster.
    pub async fn start(self) -> anyhow::Result<Reactor> {
        let connection = connect(self.credentials.clone(), self.timeout).await?.with_workers()?;
        let images = Rc::new(Catalogue { cluster: connection.cluster(), pool: self.pool });
        let membership = self.node_name.map(|name| {
            let cluster = connection.cluster();
            let pool = self.nodes_pool.unwrap_or_else(|| images.pool.clone());
            Rc::new(Membership { cluster, pool, name, volumes_max: self.volumes_max })
        });
        let writers =
            Writers::new(self.credentials, self.timeout, "node serve", membership.clone());
        let disks = Rc::new(ImageDisks { images: images.clone(), writers });
        let node = Node::new(self.config, disks, self.keeper);
        Ok(Reactor { connection, images, membership, node })
    }

    /// Starts the reactors besides the main thread.
    pub fn start_others(&self) -> anyhow::Result<Vec<Local<Node>>> {
        let start = |number: usize| -> anyhow::Result<Local<Node>> {
            let settings = self.clone();
            reactors::spawn(format!("reactor-{number}"), async move || {
                let Reactor { connection, node, .. } = settings.start().await?;
                // Dropping it would stop the client, which must last as long as the process.
                std::mem::forget(connection);
                anyhow::Ok(Local::new(node))
            })?
        };
        (1..reactors::count()?).map(start).collect()
    }
}
