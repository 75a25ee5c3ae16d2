//! A node whose `/dev` has only loop devices, and pods that are process 1 in their own namespaces.

use crate::whole_disks::{TIMEOUT, isolate_mounts};
use anyhow::{Context as _, Result, ensure};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::{ClusterCa, Credentials, MonAddress, Validity};
use nacre_tests::cluster::{alive, says, send_signal, wait_for};
use nacre_tests::mounts::{LoopDevice, Mount, can_mount};
use nacre_tests::tool::{nacre, run};
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command};

pub const FSID: &str = "7b0e5c1a-52c4-4b8e-9d53-0a1b2c3d4e5f";
pub const OTHER_FSID: &str = "00000000-52c4-4b8e-9d53-0a1b2c3d4e5f";
const PORT: u16 = 6789;
const LOOP_MAJOR: u32 = 7;

pub struct Node {
    subnet: &'static str,
    _dev: Mount,
    folder: tempfile::TempDir,
}

impl Node {
    /// `None` where loop devices cannot be used.
    pub fn new(subnet: &'static str) -> Result<Option<Node>> {
        if !can_mount() {
            return Ok(None);
        }
        isolate_mounts()?;
        let folder = tempfile::tempdir()?;
        let node = Node { subnet, _dev: Mount::tmpfs(&folder.path().join("dev"), 1)?, folder };
        node.sh(
            "mkdir -p data dev/disk/by-id; cp -a /dev/null /dev/urandom /dev/loop-control dev",
        )?;
        // An index gets whichever loop device is free.
        let partitions = fs::read_to_string("/sys/module/loop/parameters/max_part")?;
        let minors = partitions.trim().parse::<u32>()? + 1;
        for number in 0..256 {
            let (path, mode) = (node.path(&format!("dev/loop{number}")), Mode::RUSR | Mode::WUSR);
            mknodat(CWD, path, FileType::BlockDevice, mode, makedev(LOOP_MAJOR, number * minors))?;
        }
        Ok(Some(node))
    }

    /// Also gives this thread and what it starts a network that drops all UDP.
    #[allow(unsafe_code)]
    pub fn without_udp(subnet: &'static str) -> Result<Option<Node>> {
        let Some(node) = Node::new(subnet)? else { return Ok(None) };
        // SAFETY: no memory is involved, and the file descriptors stay shared.
        ensure!(unsafe { libc::unshare(libc::CLONE_NEWNET) } == 0, std::io::Error::last_os_error());

        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/without-udp");
        run(Command::new(script).args(["--inside", "true"]))?;
        Ok(Some(node))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn address(&self, host: u8) -> String {
        format!("{}.{host}:{PORT}", self.subnet)
    }

    /// Runs a line as the administrator.
    pub fn sh(&self, line: &str) -> Result<String> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("nacre() {{ \"$0\" --timeout 180 \"$@\"; }}; {line}")]);
        run(shell.arg(nacre()).env("NACRE_CLUSTER", "admin.nacre").current_dir(self.folder.path()))
    }

    pub fn ask<C: nacre_admin::Command>(&self, command: &C) -> Result<C::Answer> {
        let credentials = Credentials::load(&self.path("admin.nacre"))?;
        block_on(async {
            let connection = connect(credentials, TIMEOUT).await?;
            let reply = connection.cluster().ask(command).await;
            connection.shutdown().await;
            anyhow::Ok(reply?)
        })?
    }

    /// Attaches the file `name`, by default of 1 GiB, as `/dev/disk/by-id/NAME`.
    pub fn plug(&self, name: &str, number: u16) -> Result<LoopDevice> {
        self.sh(&format!("[ -e {name} ] || truncate -s 1G {name}; rm -f dev/disk/by-id/{name}"))?;
        let device = LoopDevice::attach_as(number, &self.path(name))?;
        symlink(device.path(), self.path(&format!("dev/disk/by-id/{name}")))?;
        Ok(device)
    }

    /// Writes the Secret of a new cluster's monitor, and returns its administrator's credential.
    pub fn seed(&self, fsid: &str, name: &str, host: u8) -> Result<Credentials> {
        let (ca, address) = (ClusterCa::create(fsid)?, self.address(host));
        let issue = |entity: &str| {
            let entity = entity.parse()?;
            let (cert_pem, key_pem) = ca.issue(&entity, Validity::default())?;
            let monitors = vec![MonAddress { name: name.into(), address: address.clone() }];
            let (fsid, ca_pem) = (fsid.into(), ca.certificate_pem().into());
            anyhow::Ok(Credentials { fsid, entity, monitors, ca_pem, cert_pem, key_pem })
        };
        let (entity, key) = (format!("mon.{name}"), ca.key_pem());
        let seed = json!({"First": {"mons": {name: address}, "ca_key_pem": key, "created_ms": 1}});
        fs::create_dir(self.path(&entity))?;
        fs::write(self.path(&entity).join("seed.json"), seed.to_string())?;
        fs::write(self.path(&entity).join("keyring.nacre"), issue(&entity)?.to_toml())?;
        issue("client.admin")
    }

    /// Starts a cluster that has only mon.a, at host 1.
    pub fn bootstrap(&self) -> Result<Pod> {
        self.seed(FSID, "a", 1)?.save(&self.path("admin.nacre"))?;
        let pod = self.mon("a", 1)?;
        self.sh("nacre config set global mon_allow_pool_size_one true")?;
        Ok(pod)
    }

    /// Writes the Secret of an entity.
    pub fn issue(&self, entity: &str, caps: &str) -> Result<()> {
        self.sh(&format!(
            "mkdir -p {entity}; nacre auth get {entity} {caps} -o issued; chmod 444 issued
             mv -f issued {entity}/keyring.nacre"
        ))
        .map(drop)
    }

    pub fn mon(&self, name: &str, host: u8) -> Result<Pod> {
        self.pod("mon", &format!("mon.{name}"), host, "--data-dir data")
    }

    /// The disks of tests that run at the same time must have different ones.
    pub fn uuid(&self) -> String {
        format!("{}-{}", self.subnet.replace('.', "-"), std::process::id())
    }

    pub fn register_osd(&self) -> Result<()> {
        self.ask(&nacre_admin::osd::New { uuid: self.uuid(), id: None })?;
        self.issue("osd.0", "")
    }

    pub fn osd(&self, disk: &str, host: u8) -> Result<Pod> {
        let options =
            format!("--data-dir data --uuid {} --disk /dev/disk/by-id/{disk}", self.uuid());
        self.pod("osd", "osd.0", host, &options)
    }

    pub fn agent(&self, host: u8, options: &str) -> Result<Pod> {
        self.start(host, &format!("agent --data-dir data --port {PORT} {options}"))
    }

    /// Starts a container. Those with the same `host` belong to one pod, and share `run.HOST`.
    pub fn pod(&self, command: &str, entity: &str, host: u8, options: &str) -> Result<Pod> {
        let volumes = format!("--secret-dir {entity} --run-dir \"$PWD/run.{host}\"");
        self.start(host, &format!("{command} {volumes} --port {PORT} {options}"))
    }

    pub fn start(&self, host: u8, arguments: &str) -> Result<Pod> {
        fs::create_dir_all(self.path(&format!("run.{host}")))?;
        let log = self.path(&format!("log.{host}"));
        let unshare = Command::new("unshare")
            .args(["--pid", "--mount-proc", "--kill-child", "sh", "-ec"])
            .arg(format!("mount --bind dev /dev; exec \"$0\" pod {arguments}"))
            .arg(nacre())
            .env("POD_IP", format!("{}.{host}", self.subnet))
            .env("NODE_NAME", "node-1.example.com")
            .current_dir(self.folder.path())
            .stderr(File::create(&log)?)
            .spawn()?;
        Ok(Pod { unshare, log, address: self.address(host) })
    }
}

/// Dropping it kills all its processes.
pub struct Pod {
    unshare: Child,
    log: PathBuf,
    pub address: String,
}

impl Pod {
    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn wait_log(&self, text: &str) -> Result<()> {
        wait_for("a log line", TIMEOUT, || says(&self.log(), &[text]).map(|()| true))
    }

    pub fn is_ready(&self) -> bool {
        TcpStream::connect(&self.address).is_ok()
    }

    pub fn wait_ready(&self) -> Result<()> {
        wait_for("readiness", TIMEOUT, || Ok(self.is_ready())).with_context(|| self.log())
    }

    /// Returns the first report of an agent that satisfies `is_expected`.
    pub fn wait_report(&self, is_expected: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut report = Value::Null;
        wait_for("a report", TIMEOUT, || {
            report = serde_json::from_reader(TcpStream::connect(&self.address)?)?;
            ensure!(is_expected(&report), "{report:#}");
            Ok(true)
        })?;
        Ok(report)
    }

    /// A path as the pod sees it.
    pub fn inside(&self, path: &str) -> PathBuf {
        format!("/proc/{}/cwd/{path}", self.unshare.id()).into()
    }

    fn signal(&self, signal: i32) -> Result<()> {
        let parent = self.unshare.id();
        let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
        send_signal(children.trim().parse()?, signal)?;
        wait_for("the pod to end", TIMEOUT, || Ok(!alive(parent as i32)))
    }

    /// Sends SIGTERM, which must end it successfully.
    pub fn stop(mut self) -> Result<()> {
        self.signal(libc::SIGTERM)?;
        ensure!(self.unshare.wait()?.success(), "{}", self.log());
        Ok(())
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        if matches!(self.unshare.try_wait(), Ok(None)) && self.signal(libc::SIGKILL).is_err() {
            let _ = self.unshare.kill();
        }
        let _ = self.unshare.wait();
    }
}
