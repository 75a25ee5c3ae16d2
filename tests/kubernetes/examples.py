#!/usr/bin/python3
"""Applies each of Rook's example files to the test's cluster, and writes the table of results.

`examples` runs it as `examples.py FOLDER TABLE`. A file works if all its objects become ready.
"""

import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

FOLDER, TABLE = Path(sys.argv[1]), Path(sys.argv[2])
HOME, CHART = Path(os.environ["KUBECONFIG"]).parent, Path(__file__).parent / "../../deploy/helm"
GROUPS = r"ceph\.rook\.io|csi\.ceph\.io|objectbucket\.io|objectstorage\.k8s\.io|replication\."
WORKING_MIN = 50
TOPIC_ENDPOINT = "http://my-notification-endpoint:8080"
# The operator must accept these, but three nodes cannot hold them.
TOO_LARGE = {
    "cluster-on-local-pvc.yaml": "Its volumes are on the nodes host0 to host2",
    "cluster-on-pvc-minikube.yaml": "Its volumes are on the node minikube",
    "cluster-stretched.yaml": "It needs five nodes",
    "cluster-stretched-aws.yaml": "It needs five nodes",
}
# These are not applied. The first pattern that matches gives the reason.
NOT_APPLIED = {
    r"multisite|multi-instance|one-zone": "Multisite realms are out of scope",
    r"^nvmeof|nvmeof/driver": "NVMe-oF is out of scope",
    r"multus": "Multus is out of scope",
    r"^operator": "It installs Rook's own operator: use `deploy/rook/`",
    r"^sqlitevfs": "Its pod needs Ceph's `libcephsqlite`",
}
results = {}


def kubectl(*words, text=None):
    done = subprocess.run(["kubectl", *words], input=text, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(done.stderr.strip())
    return done.stdout


def unready(name):
    """The phase and the message of the first object of a file that is not ready."""
    found = json.loads(kubectl("get", "-f", FOLDER / name, "-o", "json"))
    for item in found.get("items", [found]):
        status, kind = item.get("status", {}), item["kind"]
        flag = {"BucketClaim": "bucketReady", "BucketAccess": "accessGranted"}.get(kind)
        if flag and not status.get(flag):
            return "", f"the {kind} is not ready"
        if kind == "VolumeReplication" and status.get("state") != "Primary":
            return "", status.get("message", "the volume is not primary")
        if re.match("Ceph|ObjectBucket", kind) and (
            status.get("phase") not in ("Ready", "Bound")
            or status.get("observedGeneration") not in (None, item["metadata"]["generation"])
        ):
            return status.get("phase", ""), status.get("message", f"the {kind} has no status")
    return None


def settle(name):
    """Returns the result for a file that has been applied."""
    end = time.monotonic() + 240
    while state := unready(name):
        if state[0] == "Failure":
            return "Refused", state[1]
        if name in TOO_LARGE and state[0] == "Progressing":
            return "Accepted", TOO_LARGE[name]
        if time.monotonic() > end:
            return "FAILED", state[1]
        time.sleep(2)
    return "Ready", ""


def apply(name):
    try:
        kubectl("apply", "-f", FOLDER / name)
        results[name] = settle(name)
    except RuntimeError as error:
        kinds = re.findall(r'no matches for kind "(\w+)"', str(error))
        why = str(error).splitlines()[0].split("denied request: ")[-1].replace(str(FOLDER), "")
        results[name] = "Refused", f"There is no kind `{kinds[0]}`" if kinds else why
    print(f"        {name}: {' '.join(results[name])}", flush=True)


def delete(name):
    for item in reversed(list(filter(None, yaml.safe_load_all((FOLDER / name).read_text())))):
        if item["kind"] == "CephCluster":
            destroy = {"spec": {"cleanupPolicy": {"confirmation": "yes-really-destroy-data"}}}
            patch = ["patch", "-f-", "--type=merge", "-p", json.dumps(destroy)]
            subprocess.run(
                ["kubectl", *patch], input=json.dumps(item), capture_output=True, text=True
            )
        try:
            kubectl("delete", "--ignore-not-found", "--timeout=4m", "-f-", text=json.dumps(item))
        except RuntimeError as error:
            if "no matches for kind" not in str(error):
                results[name] = "FAILED", f"cannot delete it: {error}"


def each(names):
    for name in names.split():
        apply(name)
        delete(name)


def under(bases, names):
    """Tries files that need others."""
    for name in bases.split():
        apply(name)
    each(names)
    for name in reversed(bases.split()):
        delete(name)


def together(function, arguments):
    with ThreadPoolExecutor() as threads:
        list(threads.map(function, arguments))


def install(namespace):
    subprocess.run(["kubectl", "create", "namespace", namespace], capture_output=True)
    helm = ["helm", "template", "nacre", CHART, "--namespace", namespace, "--set", "rook=true"]
    helm += ["--set", "csi.addonsImage=nacre.test/addons:1"]
    kubectl("apply", "-f-", text=subprocess.check_output(helm, text=True))
    kubectl("wait", "crd", "--all", "--for=condition=established")
    # The API server takes a moment to load the policy that allows this namespace.
    probe = {"apiVersion": "nacre.io/v1alpha1", "kind": "BlockPool", "metadata": {"name": "probe"}}
    create = ["kubectl", "-n", namespace, "create", "--dry-run=server", "-f-"]
    text, end = json.dumps({**probe, "spec": {}}).encode(), time.monotonic() + 60
    while subprocess.run(create, input=text, check=time.monotonic() > end).returncode:
        time.sleep(0.5)


def external(namespace, name):
    install(namespace)
    keyring = f"--from-file={HOME}/keyring.nacre"
    kubectl("-n", namespace, "create", "secret", "generic", "rook-ceph-csi", keyring)
    each(name)
    kubectl("-n", namespace, "delete", "secret", "rook-ceph-csi", "--ignore-not-found")


def cloud_disks():
    """What `cluster-on-pvc.yaml` expects of its cloud."""
    objects = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "gp2-csi"},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
    ]
    for node in ("node-1", "node-2", "node-3"):
        (HOME / node / "mon").mkdir()
        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
        paths = {"Filesystem": f"{HOME}/{node}/mon", "Block": f"/dev/disk/by-id/loop-{node}-1"}
        objects += [
            {
                "apiVersion": "v1",
                "kind": "PersistentVolume",
                "metadata": {"name": f"{node}-{mode.lower()}"},
                "spec": {
                    "storageClassName": "gp2-csi",
                    "accessModes": ["ReadWriteOnce"],
                    "volumeMode": mode,
                    "capacity": {"storage": "30Gi"},
                    "local": {"path": path},
                    "nodeAffinity": {
                        "required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}
                    },
                },
            }
            for mode, path in paths.items()
        ]
    kubectl("apply", "-f-", text="\n".join(map(json.dumps, objects)))


def pools():
    each(
        "pool-builtin-mgr.yaml pool-ec.yaml pool-mirrored.yaml csi/nvmeof/nvmeof-pool.yaml "
        "csi/rbd/storageclass-ec.yaml ceph-client.yaml rbdmirror.yaml pool-tnf.yaml"
    )
    under("pool.yaml", "radosnamespace.yaml radosnamespace-mirrored.yaml")
    apply("csi/rbd/storageclass.yaml")
    mirrored = json.dumps({"spec": {"mirroring": {"enabled": True, "mode": "image"}}})
    kubectl("-n", "rook-ceph", "patch", "cephblockpool/replicapool", "--type=merge", "-p", mirrored)
    kubectl("apply", "-f", FOLDER / "csi/rbd/pvc.yaml")
    under("volume-replication-class.yaml", "volume-replication.yaml")
    kubectl("delete", "-f", FOLDER / "csi/rbd/pvc.yaml")
    delete("csi/rbd/storageclass.yaml")


def filesystems():
    # The group in filesystem-ec.yaml names the file system of filesystem.yaml.
    under("filesystem.yaml", "subvolumegroup.yaml filesystem-ec.yaml filesystem-mirror.yaml")
    under("object-shared-pools.yaml object-a.yaml", "object-b.yaml object-bucket-claim-a.yaml")


def stores():
    allowed = json.dumps({"spec": {"allowedTopicEndpoints": [TOPIC_ENDPOINT]}})
    kubectl("-n", "rook-ceph", "patch", "cephcluster/rook-ceph", "--type=merge", "-p", allowed)
    each("object-ec.yaml object-openshift.yaml")
    under(
        "object.yaml bucket-topic.yaml bucket-notification.yaml cosi/cephcosidriver.yaml "
        "cosi/bucketclass.yaml cosi/bucketaccessclass.yaml cosi/bucketclaim.yaml",
        "cosi/bucketaccess.yaml object-user.yaml object-account.yaml "
        "object-bucket-claim-delete.yaml object-bucket-claim-retain.yaml "
        "object-bucket-claim-notification.yaml external/object-bucket-claim-delete.yaml",
    )


def write_table(files):
    works = sum(results[name][0] in ("Ready", "Accepted") for name in files)
    rows = [
        f"| `{name}` | {results[name][0]} | {results[name][1].replace('|', '/')} |\n"
        for name in files
    ]
    TABLE.write_text(
        "# Rook's example files\n\n<!-- Generated by tests/kubernetes/examples. -->\n\n"
        f"Of the {len(files)} files in Rook's `deploy/examples` that have resources of Rook or its "
        f"add-ons, {works} apply unchanged.\nEach was tried on three nodes, after the files that "
        "it needs. The cluster allowed the endpoint of `bucket-topic.yaml`.\n\n"
        "| File | Result | Reason |\n|---|---|---|\n" + "".join(rows)
    )
    return works


def main():
    files = sorted(
        str(path.relative_to(FOLDER))
        for path in FOLDER.rglob("*.yaml")
        if re.search(f"^apiVersion: ({GROUPS})", path.read_text(), re.MULTILINE)
    )
    for name in files:
        reasons = [why for pattern, why in NOT_APPLIED.items() if re.search(pattern, name)]
        results.update({name: ("Not tried", why) for why in reasons[:1]})
    external("rook-ceph-external", "cluster-external.yaml cluster-external-management.yaml")
    kubectl("delete", "namespace", "rook-ceph-external")
    external("rook-ceph", "external/cluster-external.yaml")
    each(" ".join(TOO_LARGE) + " cluster-tnf.yaml")
    apply("cluster-test.yaml")
    together(
        each,
        [
            "pool-test.yaml csi/rbd/storageclass-test.yaml filesystem-test.yaml",
            "object-test.yaml",
            "object-separate-pools-test.yaml",
            "object-shared-pools-test.yaml",
        ],
    )
    delete("cluster-test.yaml")
    cloud_disks()
    each("cluster-on-pvc.yaml")
    kubectl("delete", "pv", "--all", "--timeout=2m")
    for name in FOLDER.glob("storageclass-bucket-*.yaml"):
        kubectl("apply", "-f", name)
    apply("cluster.yaml")
    together(lambda lane: lane(), [pools, filesystems, stores])
    each(" ".join(name for name in files if name not in results))
    delete("cluster.yaml")
    failed = [name for name in files if results[name][0] == "FAILED"]
    if write_table(files) < WORKING_MIN or failed:
        sys.exit(f"too few work, or these have failed: {failed}")


main()
