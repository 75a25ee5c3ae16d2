//! Verifying block, file and S3 clients on `h1`.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::file_writer::{FileWriter, verify_files};
use nacre_tests::machine_mount::{CREDENTIALS, Mount};
use nacre_tests::machines::Machines;
use nacre_tests::node::Process;
use nacre_tests::writer::{Writer, verify_sparse};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(180);
const IMAGE: &str = "rbd/vm";
const BLOCKS: u64 = (512 << 20) / 4096;
const STRIDE: u64 = 128;

const SETUP: &str = "
    nacre pool create rbd --pg-num 8
    nacre image create rbd/vm --size 512M
    nacre pool create files.meta --pg-num 8 --application cephfs
    nacre pool create files.data --pg-num 8 --application cephfs
    nacre fs create files --metadata-pool files.meta --data-pool files.data
    nacre pool create s3 --pg-num 8 --application rgw
    nacre s3 user create alice --json > account.json";

pub struct Clients {
    folder: PathBuf,
    blocks: Writer,
    files: FileWriter,
    objects: Process,
    mount: Mount,
    _gateways: [Process; 2],
}

impl Clients {
    /// Creates the pools, with 8 PGs each. A metadata server must run.
    pub fn start(machines: &mut Machines) -> Result<Clients> {
        machines.types("1", SETUP)?;
        machines.types("1", CREDENTIALS)?;
        let (mount, folder) = (Mount::start(machines, TIMEOUT)?, machines.path(""));
        let start = |line, log| Process::start(&mut machines.shell("1", line), &folder.join(log));
        let gateways = [
            start("exec nacre --cluster block.nacre nbd serve --unix nbd.sock", "nbd.log")?,
            start("exec nacre s3 serve --listen 127.0.0.1:0", "s3.log")?,
        ];
        let mut endpoint = String::new();
        wait_for("the gateways", TIMEOUT, || {
            let log = fs::read_to_string(folder.join("s3.log"))?;
            let address = log.split_once("http://").and_then(|(_, rest)| rest.split_once('\n'));
            endpoint = format!("http://{}", address.context(log.clone())?.0.trim());
            Ok(folder.join("nbd.sock").exists())
        })?;
        let mut python = Command::new("/usr/bin/python3");
        python.args(["-c", include_str!("s3.py"), &endpoint]).current_dir(&folder);
        python.env_clear().env("AWS_EC2_METADATA_DISABLED", "true").env("HOME", &folder);
        Ok(Clients {
            objects: Process::start(&mut python, &folder.join("objects.log"))?,
            blocks: Writer::sparse(folder.join("nbd.sock"), IMAGE, (BLOCKS, STRIDE), 1, None),
            files: FileWriter::start(mount.dir.clone()),
            mount,
            folder,
            _gateways: gateways,
        })
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap_or_default()
    }

    /// Waits until each client has had another write acknowledged. A client stops at its first error.
    pub fn wait_progress(&mut self) -> Result<()> {
        let progress = self.folder.join("progress");
        let _ = fs::remove_file(&progress);
        self.blocks.wait_writes(20, TIMEOUT).with_context(|| self.log("nbd.log"))?;
        self.files.wait_progress().with_context(|| self.log("mount.log"))?;
        wait_for("S3", TIMEOUT, || Ok(progress.exists() || self.objects.0.try_wait()?.is_some()))?;
        ensure!(progress.exists(), "{}\n{}", self.log("objects.log"), self.log("s3.log"));
        Ok(())
    }

    /// Stops the clients, and reads back all that was acknowledged.
    pub fn verify(mut self, machines: &mut Machines) -> Result<()> {
        fs::write(self.folder.join("stop"), "")?;
        let (known, (count, slowest)) = (self.blocks.stop(), self.files.stop());
        let (status, slowest) = (self.objects.0.wait()?, slowest?);
        let objects = fs::read_to_string(self.folder.join("objects.log"))?;
        ensure!(status.success(), objects);
        ensure!(known.errors.is_empty(), "{:?}", known.errors);
        verify_sparse(&self.folder.join("nbd.sock"), IMAGE, &known, STRIDE)?;
        // A new mount has nothing cached.
        machines.types("1", "nacre fs umount mnt")?;
        drop(self.mount);
        verify_files(&Mount::start(machines, TIMEOUT)?.dir, count)?;
        println!("verified: {} block writes, {count} files, {}", known.writes, objects.trim());
        println!("slowest: block write {:?}, file {slowest:?}", known.stall_max);
        Ok(())
    }
}
