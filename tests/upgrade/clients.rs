//! Block, file and S3 clients of a development cluster's own release, which write and then verify.

use crate::load::{FileWriter, Gateway, TIMEOUT, verify_files};
use anyhow::{Result, ensure};
use nacre_tests::cluster::Cluster;
use nacre_tests::files::Mounted;
use nacre_tests::node::Process;
use nacre_tests::writer::{Writer, verify};
use std::path::PathBuf;

const IMAGE: &str = "rbd/load";

pub struct Clients<'a> {
    socket: PathBuf,
    blocks: u64,
    gateway: Gateway,
    mount: Mounted<'a>,
}

pub struct Load<'a> {
    files: FileWriter,
    writer: Writer,
    s3: Process,
    clients: Clients<'a>,
}

impl<'a> Clients<'a> {
    /// Creates the pool `rbd` with an image, and starts the gateways and the mount.
    pub fn connect(cluster: &'a mut Cluster, pg_num: u32, image_mib: u64) -> Result<Self> {
        cluster.line(&format!("pool create rbd --pg-num {pg_num}"))?;
        cluster.line(&format!("image create {IMAGE} --size {image_mib}M"))?;
        Ok(Clients {
            socket: cluster.serve_nbd()?,
            blocks: (image_mib << 20) / 4096,
            mount: Mounted::new(cluster, "old")?,
            gateway: Gateway::start(cluster)?,
        })
    }

    pub fn cluster(&self) -> &'a Cluster {
        self.mount.cluster
    }

    pub fn start_load(self) -> Result<Load<'a>> {
        Ok(Load {
            s3: self.gateway.start_load()?,
            writer: Writer::start(self.socket.clone(), IMAGE, self.blocks, 1, None),
            files: FileWriter::start(self.mount.dir.clone()),
            clients: self,
        })
    }
}

impl Load<'_> {
    pub fn wait_progress(&self) -> Result<()> {
        self.writer.wait_writes(10, TIMEOUT).and_then(|()| self.files.wait_progress())
    }

    /// Stops the load, and reads back all that was acknowledged.
    pub fn verify(self) -> Result<()> {
        let cluster = self.clients.cluster();
        let (known, (count, ended)) = (self.writer.stop(), self.files.stop());
        ended?;
        ensure!(known.errors.is_empty(), "{:?}", known.errors);
        self.clients.gateway.stop_load(self.s3)?;
        verify(&self.clients.socket, IMAGE, &known)?;
        self.clients.mount.unmount()?;
        verify_files(&Mounted::new(cluster, "again")?.dir, count)?;
        cluster.assert_alive()
    }
}
