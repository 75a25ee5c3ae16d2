//! Failover of volumes after nodes have left: signing off, forgetting, and Kubernetes' part.

use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::node::{NodeDaemon, Process, is_root};
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Leases last 30 s.
const TIMEOUT: Duration = Duration::from_secs(180);

fn cluster() -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd"];
    cluster.nacre(&[&["auth", "get", "client.k8s", "-o", "k8s.nacre"][..], &caps].concat())?;
    Ok(cluster)
}

/// A node daemon that has entered the roster, with an image of its name mapped if `busy`.
fn node(cluster: &Cluster, name: &str, busy: bool) -> Result<NodeDaemon> {
    let credential = cluster.path("k8s.nacre");
    let node = NodeDaemon::start(&cluster.path(name), &credential, &["--node-name", name])?;
    wait_for_state(cluster, name, Some("alive"))?;
    if busy {
        cluster.nacre(&["image", "create", &format!("rbd/{name}"), "--size", "16M"])?;
        node.map(&format!("rbd/{name}"))?;
    }
    Ok(node)
}

fn states(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let nodes = cluster.json(&["--cluster", "k8s.nacre", "node", "ls"])?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let nodes = nodes.as_array().context("no list")?.iter();
    Ok(nodes.map(|node| (text(&node["name"]), text(&node["state"]))).collect())
}

fn wait_for_state(cluster: &Cluster, name: &str, state: Option<&str>) -> Result<()> {
    wait_for(&format!("{name} to be {state:?}"), TIMEOUT, || {
        std::thread::sleep(Duration::from_millis(250));
        Ok(states(cluster)?.get(name).map(String::as_str) == state)
    })
    .with_context(|| fs::read_to_string(cluster.path("csi.log")).unwrap_or_default())
}

fn watcher(cluster: &Cluster, options: &[&str]) -> Result<Process> {
    let mut csi = cluster.command(&[&["csi", "--socket", "csi.sock"], options].concat());
    Process::start(csi.env_remove("KUBERNETES_SERVICE_HOST"), &cluster.path("csi.log"))
}

#[test]
fn a_daemon_signs_off_unless_it_has_devices() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster()?;
    let (mut idle, mut busy) = (node(&cluster, "idle", false)?, node(&cluster, "busy", true)?);
    cluster.fails_saying(&["node", "forget", "idle"], &["is alive"])?;
    cluster.fails_saying(&["node", "forget", "other"], &["no node 'other'"])?;
    idle.stop()?;
    busy.stop()?;
    assert_eq!(states(&cluster)?.into_keys().collect::<Vec<_>>(), ["busy"]);
    assert_eq!(cluster.json(&["node", "ls"])?[0]["images"], json!(["rbd/busy"]));
    idle.restart()?;
    wait_for_state(&cluster, "idle", Some("alive"))
}

#[test]
fn nodes_that_were_spared_do_not_suspend_the_next_failover() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster()?;
    let (mut a, mut b) = (node(&cluster, "a", true)?, node(&cluster, "b", false)?);
    let (mut c, _d) = (node(&cluster, "c", false)?, node(&cluster, "d", false)?);
    let first = watcher(&cluster, &[])?;
    a.kill();
    b.kill();
    wait_for_state(&cluster, "a", Some("suspended"))?;
    wait_for_state(&cluster, "b", Some("suspended"))?;
    wait_for("the report", TIMEOUT, || Ok(cluster.nacre(&["log"])?.contains("NODES_LOST")))?;
    says(&cluster.nacre(&["node", "ls"])?, &["failover is suspended"])?;

    // The watcher dies with the next node, and a new one has not seen when the others left.
    drop(first);
    c.kill();
    let _second = watcher(&cluster, &[])?;
    wait_for_state(&cluster, "c", Some("lost"))?;
    assert_eq!(states(&cluster)?["a"], "suspended");

    cluster.fails_saying(&["node", "forget", "a"], &["rbd/a", "--force"])?;
    assert!(!cluster.nacre(&["osd", "blocklist", "ls"])?.contains("client.k8s"));
    for args in [&["a", "--force"][..], &["b"], &["c"]] {
        cluster.nacre(&[&["--cluster", "k8s.nacre", "node", "forget"], args].concat())?;
    }
    says(&cluster.nacre(&["osd", "blocklist", "ls"])?, &["client.k8s"])?;
    assert_eq!(states(&cluster)?.into_keys().collect::<Vec<_>>(), ["d"]);
    Ok(())
}

/// An API server on loopback that has the nodes `dead` and `alive*`, fails for `broken`, and has
/// the pods of [`workload`]. Returns its URL, and the requests it has received.
fn api_server(account: &Path) -> Result<(String, Arc<Mutex<Vec<String>>>)> {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::create_dir_all(account)?;
    fs::write(account.join("ca.crt"), identity.cert.pem())?;
    fs::write(account.join("token"), "test")?;
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let provider = Arc::new(nacre_http_client::crypto_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key)?;
    let (config, listener) = (Arc::new(config), TcpListener::bind("127.0.0.1:0")?);
    let (url, requests) = (format!("https://{}", listener.local_addr()?), Arc::default());
    let received = Arc::clone(&requests);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The watcher may be killed in the middle of a request.
            let _ = reply(stream, config.clone(), &received);
        }
    });
    Ok((url, requests))
}

/// Another vendor's driver, and then Nacre's names.
const DRIVERS: [&str; 4] = [
    "csi.example.com",
    "csi.nacre.io",
    "rook-ceph.rbd.csi.ceph.com",
    "rook-ceph.cephfs.csi.ceph.com",
];

/// For each driver a pod, a claim and a volume that are named after it.
fn workload(path: &str) -> Option<serde_json::Value> {
    let pod = |name| {
        let owners = json!([{"kind": "StatefulSet", "controller": true}]);
        json!({
            "metadata": {"namespace": "default", "name": name, "ownerReferences": owners},
            "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": name}}]},
        })
    };
    if path.starts_with("/api/v1/pods") {
        return Some(json!({"items": DRIVERS.map(pod)}));
    }
    let name = DRIVERS.into_iter().find(|name| path.ends_with(name))?;
    Some(json!({"spec": {"volumeName": name, "csi": {"driver": name}}}))
}

fn reply(
    stream: TcpStream,
    config: Arc<rustls::ServerConfig>,
    received: &Mutex<Vec<String>>,
) -> Result<()> {
    let tls = rustls::StreamOwned::new(rustls::ServerConnection::new(config)?, stream);
    let mut tls = BufReader::new(tls);
    let head: Vec<String> =
        (&mut tls).lines().map_while(|line| line.ok().filter(|line| !line.is_empty())).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    (&mut tls).take(length.unwrap_or(0)).read_to_string(&mut body)?;
    let request = head.first().context("no request")?;
    let path = request.split(' ').nth(1).unwrap_or_default();
    let object = workload(path);
    let status = match path {
        "/api/v1/nodes/broken" => 500,
        path if path.starts_with("/api/v1/nodes/alive") || path == "/api/v1/nodes/dead" => 200,
        _ if object.is_some() => 200,
        _ => 404,
    };
    received.lock().unwrap().push(format!("{request} {body}"));
    let body = object.unwrap_or(json!({})).to_string();
    write!(tls.get_mut(), "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len())?;
    Ok(tls.get_mut().flush()?)
}

#[test]
fn deleted_nodes_are_forgotten_and_a_dead_one_is_still_failed_over() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    let _alone = alone();
    let cluster = cluster()?;
    let (url, requests) = api_server(&cluster.path("account"))?;
    let names = ["alive1", "alive2", "alive3", "alive4", "broken", "dead", "gone1", "gone2"];
    let nodes = names.map(|name| node(&cluster, name, name == "dead"));
    let mut nodes = nodes.into_iter().collect::<Result<Vec<_>>>()?;
    let options = [
        "--cluster",
        "k8s.nacre",
        "--kubernetes",
        &url,
        "--kubernetes-account",
        "account",
        "--rook",
    ];
    let _watcher = watcher(&cluster, &options)?;
    // Half of all at once, but Kubernetes has deleted two of them.
    nodes[4..].iter_mut().for_each(NodeDaemon::kill);
    wait_for_state(&cluster, "gone1", None)?;
    wait_for_state(&cluster, "gone2", None)?;
    wait_for_state(&cluster, "dead", Some("lost"))?;
    let asked = |words: &[&str]| {
        let requests = requests.lock().unwrap();
        requests.iter().any(|request| words.iter().all(|word| request.contains(word)))
    };
    // Although every request about the node before it fails.
    wait_for("the taint and the search for pods", TIMEOUT, || {
        Ok(asked(&["PATCH /api/v1/nodes/dead", "nacre.io/lost"]) && asked(&["nodeName%3Ddead"]))
    })?;
    let deleted = |pod: &&str| asked(&["DELETE", pod]);
    wait_for("the deletion of the pods", TIMEOUT, || Ok(DRIVERS[1..].iter().all(deleted)))?;
    assert!(!deleted(&DRIVERS[0]));
    assert!(states(&cluster)?.contains_key("broken"), "only a 404 means that a node is deleted");
    Ok(())
}
