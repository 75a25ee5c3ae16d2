//! Block, file and S3 clients of a development cluster's own release, which write and then verify.

use crate::load::{FileWriter, Gateway, TIMEOUT, verify_files};
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::node::Process;
use nacre_tests::sample::{assert_same_file, noise};
use nacre_tests::tool;
use nacre_tests::writer::{Writer, verify};
use std::path::PathBuf;
use std::process::Command;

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
        self.writer.wait_writes(10, TIMEOUT).with_context(|| {
            let cluster = self.clients.cluster();
            let health = cluster.line("health detail").unwrap_or_else(|error| format!("{error:#}"));
            let gateway = std::fs::read_to_string(cluster.path("nbd.log")).unwrap_or_default();
            let osds = ["osd.0", "osd.1", "osd.2"].map(|osd| cluster.log(osd)).join("----\n");
            format!("{health}\nthe logs of the NBD gateway and the OSDs:\n{gateway}----\n{osds}")
        })?;
        self.files.wait_progress().with_context(|| {
            let cluster = self.clients.cluster();
            let mount = std::fs::read_to_string(cluster.path("old.log")).unwrap_or_default();
            let logs = [mount, cluster.log("mds.a"), cluster.log("mds.b")];
            format!("the logs of the mount and the metadata servers:\n{}", logs.join("----\n"))
        })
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

#[test]
fn an_old_client_uses_a_coded_pool() -> Result<()> {
    nacre_tests::releases::for_each_compatible(|release| {
        let (cluster, data) = (Cluster::up(&["--size", "1G"])?, noise(1, 5 << 20));
        cluster.line("pool create rbd --pg-num 2 --erasure 2+1")?;
        cluster.wait_clean(TIMEOUT)?;
        std::fs::write(cluster.path("in"), &data)?;
        let old = |line: &str| {
            let mut command = Command::new(&release.program);
            command.env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"));
            tool::run(command.args(line.split(' ')).current_dir(cluster.path("")))
        };
        old("image import in rbd/vm")?;
        wait_for("the shards", TIMEOUT, || {
            Ok(cluster.json(&["df"])?["coded_pools"][0]["coded_bytes"] == data.len())
        })?;
        cluster.dev("kill", "osd.0")?;
        old("image export rbd/vm out")?;
        assert_same_file(&cluster.path("in"), &cluster.path("out"))
    })
}
