//! Docker's volume plugin while the cluster is slow, and after a machine has died.

use crate::csi::kubelet::{Node, RWO, Site, usage};
use anyhow::{Context as _, Result};
use nacre_csi::proto::{CreateVolumeRequest, Map};
use nacre_tests::claim::Claim;
use nacre_tests::cluster::{says, wait_for};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const SOCKET: &str = "/run/docker/plugins/nacre.sock";
const CATALOG: &str = "/var/cache/nacre/docker.catalog";
/// A reboot clears this.
const LEDGER: &str = "/run/nacre/docker.json";

/// The plugin's reply; `None` if it closed the connection without one.
pub fn post(call: &str, body: &str) -> Result<Option<Value>> {
    let mut stream: UnixStream = UnixStream::connect(SOCKET)?;
    let head: String = format!("POST /VolumeDriver.{call} HTTP/1.1\r\nHost: plugin\r\n");
    let length: usize = body.len();
    let request: String = format!("{head}Connection: close\r\nContent-Length: {length}\r\n\r\n");
    stream.write_all((request + body).as_bytes())?;
    let mut reply: String = String::new();
    stream.read_to_string(&mut reply)?;
    Ok(reply.split_once("\r\n\r\n").map(|(_, body)| serde_json::from_str(body)).transpose()?)
}

pub fn ask(call: &str, name: &str) -> Result<Option<Value>> {
    post(call, &json!({ "Name": name, "ID": "container" }).to_string())
}

pub fn mount(name: &str) -> Result<PathBuf> {
    let reply: Value = ask("Mount", name)?.context("no reply")?;
    Ok(reply["Mountpoint"].as_str().with_context(|| reply.to_string())?.into())
}

/// Removes the plugin's files, which have fixed paths.
pub struct Files {
    _claim: Claim,
}

impl Files {
    /// Waits for other tests of the plugin. `None` if the machine itself runs one.
    pub fn claim() -> Result<Option<Files>> {
        let _claim = Claim::wait(SOCKET)?;
        if UnixStream::connect(SOCKET).is_ok() {
            eprintln!("skipped: this machine runs the plugin already");
            return Ok(None);
        }
        Ok(Some(Files { _claim }))
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        for file in [SOCKET, CATALOG, LEDGER] {
            let _ = fs::remove_file(file);
        }
    }
}

pub fn serve(node: &mut Node<'_>) -> Result<()> {
    node.restart_with(&["--docker"])?;
    wait_for("the plugin", Duration::from_secs(180), || Ok(UnixStream::connect(SOCKET).is_ok()))
}

#[test]
fn a_volume_is_never_reported_missing_and_a_mount_outlasts_an_outage() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let Some(_files) = Files::claim()? else { return Ok(()) };
    let (other, mut node) = (site.node("a")?, site.node("b")?);
    serve(&mut node)?;
    says(&ask("Get", "db")?.context("no reply")?.to_string(), &["there is no volume 'db'"])?;
    let create: Value = json!({ "Name": "db", "Opts": { "size": "16M", "fstype": "ext4" } });
    assert_eq!(post("Create", &create.to_string())?, Some(json!({})));
    assert_eq!(ask("Create", "db")?, Some(json!({})), "Docker calls this after a failed Get");
    assert_eq!(post("Get", "")?, None, "Docker repeats a broken call without its body");
    other.image(&["map", "rbd/db"])?;

    let osds: [&str; 3] = ["osd.0", "osd.1", "osd.2"];
    osds.iter().try_for_each(|osd| site.cluster.signal(osd, libc::SIGSTOP))?;
    let _ = fs::remove_file(LEDGER);
    serve(&mut node)?;
    let known: Value = ask("Get", "db")?.context("no reply")?;
    assert_eq!(known["Volume"]["Status"]["size_bytes"], 16 << 20, "{known}");
    assert_eq!(ask("Get", "unknown")?, None);

    other.crash();
    let waiting: JoinHandle<Result<Option<Value>>> = thread::spawn(|| ask("Get", "unknown"));
    let mounting: JoinHandle<Result<PathBuf>> = thread::spawn(|| mount("db"));
    // Longer than one attempt to mount.
    thread::sleep(Duration::from_secs(11));
    osds.iter().try_for_each(|osd| site.cluster.signal(osd, libc::SIGCONT))?;
    let (unknown, mounted) = (waiting.join().unwrap(), mounting.join().unwrap()?);
    let written: std::io::Result<()> = fs::write(mounted.join("file"), "data");
    ask("Unmount", "db")?;
    wait_for("the unmount", Duration::from_secs(180), || Ok(!Path::exists(&mounted)))?;
    written?;
    says(&unknown?.context("no reply")?.to_string(), &["there is no volume 'unknown'"])
}

#[test]
fn docker_does_not_remove_a_kubernetes_volume_that_skips_the_trash() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let Some(_files) = Files::claim()? else { return Ok(()) };
    let mut node: Node<'_> = site.node("a")?;
    serve(&mut node)?;
    site.create_with(CreateVolumeRequest {
        name: "pvc-1".into(),
        volume_capabilities: vec![usage("ext4", RWO)],
        parameters: Map::from([("deletion".into(), "now".into())]),
        ..CreateVolumeRequest::default()
    })?;
    says(&ask("Remove", "pvc-1")?.context("no reply")?.to_string(), &["belongs to Kubernetes"])?;
    site.cluster.nacre(&["image", "info", "rbd/pvc-1"]).map(drop)
}
