//! The storage daemons and the node agent.

use serde_json::{Value, json};

use super::context::stable_hash;
use super::pod::{Pod, push};
use super::{Context, DISK_ANNOTATION, FILESYSTEM_LABEL, NODE_LABEL, UUID_ANNOTATION, node_label};
use crate::report::AGENT_PORT;
use crate::resources::Resources;

/// A monitor's port: UDP for the cluster, and TCP for readiness and metrics.
pub const MON_PORT: u16 = 6789;
/// The first port and the number of ports. Daemons may share the network of their node, so each has
/// its own. The scheduler keeps two with the same port apart.
const OSD_PORTS: (u16, u64) = (6800, 2000);
const MDS_PORTS: (u16, u64) = (6500, 200);
/// Keeps the probes' ports clear of the daemons', of those for a recovery, and of node ports.
const PROBE_PORT_OFFSET: u64 = 15_000;
/// Where `dataDirHostPath` is mounted.
const DATA_DIR: &str = "/var/lib/nacre";

/// The agent's environment variable with `spec.storage` as JSON, if that names disks. An agent of an
/// earlier release disregards it.
pub const STORAGE_VARIABLE: &str = "NACRE_STORAGE";

/// Where the OSD with this port offers its copy of the monitors' state during a recovery.
pub fn recovery_port(osd_port: u16) -> u16 {
    osd_port.wrapping_add(20_000)
}

/// Moves the readiness probe of an OSD or a metadata server to a port of its own, which leaves the
/// daemon its TCP port. The images of earlier releases refuse the option.
#[doc(hidden)]
pub fn separate_probe(deployment: &mut Value) {
    let container = &mut deployment["spec"]["template"]["spec"]["containers"][0];
    let probed = &mut container["readinessProbe"]["tcpSocket"]["port"];
    let port: u64 = probed.as_u64().expect("the daemon has a TCP probe") + PROBE_PORT_OFFSET;
    *probed = port.into();
    push(&mut container["args"], format!("--probe-port={port}").into());
}

fn port((first, count): (u16, u64), number: u64) -> u16 {
    first + (number % count) as u16
}

fn daemon<'a>(context: &'a Context<'a>, image: &str, kind: &str, name: &str) -> (Pod<'a>, String) {
    let mut pod = Pod::new(context, image, kind, context.daemon_labels(kind, name));
    let name = context.name(&format!("{kind}-{name}"));
    pod.credential(&name);
    pod.spec["hostNetwork"] = context.spec.network.host_network.into();
    pod.spec["priorityClassName"] =
        if kind == "mds" { "system-cluster-critical" } else { "system-node-critical" }.into();
    (pod, name)
}

fn mount_data_dir(pod: &mut Pod<'_>, context: &Context<'_>, read_only: bool) {
    let path = json!({"path": context.spec.data_dir_host_path, "type": "DirectoryOrCreate"});
    pod.mount("data", DATA_DIR, json!({ "hostPath": path }), read_only);
    pod.option("data-dir", DATA_DIR);
}

/// Only a privileged container may open the node's block devices. It also has no seccomp filter,
/// which an OSD depends on: containerd's default profile blocks io_uring.
fn mount_devices(pod: &mut Pod<'_>) {
    pod.mount("dev", "/dev", json!({"hostPath": {"path": "/dev", "type": "Directory"}}), false);
    pod.container["securityContext"] = json!({
        "privileged": true,
        "runAsUser": 0,
        "readOnlyRootFilesystem": true,
        "seccompProfile": {"type": "Unconfined"},
    });
}

/// The agents. With `destroy`, they erase the disks and monitors of the cluster with that id.
pub fn agent(context: &Context<'_>, image: &str, destroy: Option<&str>) -> Value {
    let mut pod = Pod::new(context, image, "agent", context.labels("agent"));
    mount_devices(&mut pod);
    mount_data_dir(&mut pod, context, destroy.is_none());
    pod.tolerate_fencing();
    pod.listen(AGENT_PORT, None);
    pod.resources(None, "5m", "16Mi");
    let storage = &context.spec.storage;
    if !storage.devices.is_empty() || storage.nodes.iter().any(|node| !node.devices.is_empty()) {
        pod.env(STORAGE_VARIABLE, &json!(storage).to_string().replace('$', "$$"));
    }
    if let Some(fsid) = destroy {
        pod.option("destroy", fsid);
    }
    // No I/O depends on an agent, and a lost node must not hold up the others.
    let strategy = json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "100%"}});
    pod.workload("DaemonSet", &context.name("agent"), json!({ "updateStrategy": strategy }))
}

/// The monitor `name` on `node`.
pub fn mon(context: &Context<'_>, image: &str, name: &str, node: &str) -> Value {
    let (mut pod, name) = daemon(context, image, "mon", name);
    pod.pin(node);
    pod.annotations.extend(context.spec.annotations.mon.clone());
    mount_data_dir(&mut pod, context, false);
    // The kubelet creates the directory for root, and does not relabel it for SELinux.
    let security = &mut pod.container["securityContext"];
    security["runAsNonRoot"] = false.into();
    security["runAsUser"] = 0.into();
    security["runAsGroup"] = 0.into();
    security["seLinuxOptions"]["type"] = "spc_t".into();
    pod.listen(MON_PORT, Some(("HTTPS", "/ready")));
    pod.resources(context.spec.resources.mon.as_ref(), "50m", "128Mi");
    pod.deployment(&name)
}

/// The stable address of the monitor `name`.
pub fn mon_service(context: &Context<'_>, name: &str) -> Value {
    let labels = context.daemon_labels("mon", name);
    let spec = json!({
        "selector": labels,
        // A monitor is ready only in a quorum, which it joins through this Service.
        "publishNotReadyAddresses": true,
        "ports": [
            {"name": "quic", "port": MON_PORT, "protocol": "UDP"},
            {"name": "https", "port": MON_PORT, "protocol": "TCP"},
        ],
    });
    let name = context.name(&format!("mon-{name}"));
    let mut service = context.object("v1", "Service", &name, "mon", spec);
    service["metadata"]["labels"] = labels;
    service
}

/// The OSD `id` on `node`. `disk` is formatted if it is blank and the OSD has never been up.
pub fn osd(
    context: &Context<'_>,
    image: &str,
    id: u32,
    uuid: &str,
    node: &str,
    disk: &str,
) -> Value {
    let (mut pod, name) = daemon(context, image, "osd", &id.to_string());
    pod.pin(node);
    pod.labels[NODE_LABEL] = node_label(node).into();
    pod.annotations.extend(context.spec.annotations.osd.clone());
    mount_devices(&mut pod);
    mount_data_dir(&mut pod, context, false);
    pod.option("uuid", uuid);
    pod.option("disk", disk);
    pod.listen(port(OSD_PORTS, id.into()), None);
    pod.resources(context.spec.resources.osd.as_ref(), "250m", "512Mi");
    let mut deployment = pod.deployment(&name);
    deployment["metadata"]["annotations"][UUID_ANNOTATION] = uuid.into();
    deployment["metadata"]["annotations"][DISK_ANNOTATION] = disk.into();
    deployment
}

/// The labels of the metadata servers that were created for the file system `fs`.
pub(super) fn mds_labels(context: &Context<'_>, fs: &str) -> Value {
    let mut labels = context.labels("mds");
    labels[FILESYSTEM_LABEL] = fs.into();
    labels
}

/// The metadata server `name`, one of those for the file system `fs`.
pub fn mds(
    context: &Context<'_>,
    image: &str,
    fs: &str,
    name: &str,
    resources: Option<&Resources>,
) -> Value {
    let (mut pod, name) = daemon(context, image, "mds", name);
    pod.labels[FILESYSTEM_LABEL] = fs.into();
    pod.spread(&mds_labels(context, fs));
    pod.listen(port(MDS_PORTS, stable_hash(&name)), None);
    pod.resources(resources, "50m", "256Mi");
    pod.deployment(&name)
}
