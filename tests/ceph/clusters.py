"""A Nacre cluster and a Ceph cluster on loopback, which programs written for Ceph use alike.

Both have the pool `rbd`, and on request the file system `files`. A program finds the cluster and
its libraries through `env`. Nacre's are in $NACRE_CEPH_LIBS, or in `ceph/` beside the binary.
"""

import base64
import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import tomllib
import uuid
from pathlib import Path
from typing import Any, Self

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Cluster:
    """It runs inside a `with` block. `monitor` is HOST:PORT, and `key` is that of client.admin."""

    monitor: str
    key: str

    def __init__(self, files: bool = False) -> None:
        self.files = files
        self.dir = Path(tempfile.mkdtemp(prefix="nacre-ceph-"))
        self.conf, self.keyring = self.dir / "ceph.conf", self.dir / "keyring"
        self.env = {**os.environ, "CEPH_CONF": str(self.conf)}
        self.stack = contextlib.ExitStack()
        self.stack.callback(shutil.rmtree, self.dir, ignore_errors=True)

    def attempt(self, *words: str | Path, **options: Any) -> harness.Result:
        return harness.attempt(*words, **{"timeout_s": 300, "env": self.env, **options})

    def run(self, *words: str | Path, **options: Any) -> str:
        return self.attempt(*words, **options).check()

    def spawn(self, name: str, *words: str | Path, **options: Any) -> subprocess.Popen[bytes]:
        """Start a server that logs to NAME.log, and is killed with the cluster."""
        log = self.dir / f"{name}.log"
        process = harness.spawn(log, *words, **{"env": self.env, **options})
        self.stack.callback(harness.kill, process)
        return process

    def start(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()


class Nacre(Cluster):
    """Three OSDs. `nacre` runs Nacre's own commands."""

    def start(self) -> None:
        binary = harness.find_binary() or sys.exit("set NACRE_BIN to the binary under test")
        self.nacre = harness.DevCluster(binary, self.dir / "cluster", timeout_s=300)
        self.libraries = Path(os.environ.get("NACRE_CEPH_LIBS") or Path(binary).parent / "ceph")
        assert (self.libraries / "librbd.so.1").exists(), f"{self.libraries} has no libraries"
        self.env.update(LD_LIBRARY_PATH=str(self.libraries),
                        PATH=f"{self.libraries}:{self.env['PATH']}")
        self.stack.enter_context(self.nacre.running(
            "--mons", "1", "--osds", "3", "--size", "1G", *["--fs"] * self.files))
        self.nacre.admin("pool", "create", "rbd")
        credential = self.nacre.admin_credential.read_bytes()
        self.monitor = tomllib.loads(credential.decode())["mon"][0]["address"]
        self.key = base64.b64encode(credential).decode()
        self.keyring.write_text(f"[client.admin]\n\tkey = {self.key}\n")
        self.conf.write_text(f"[global]\nmon_host = {self.monitor}\nkeyring = {self.keyring}\n")


class Ceph(Cluster):
    """Debian's Ceph with one OSD, as the oracle."""

    def start(self) -> None:
        fsid, self.monitor = str(uuid.uuid4()), f"127.0.0.1:{free_port()}"
        self.conf.write_text(f"""[global]
            fsid = {fsid}
            mon_host = v2:{self.monitor}
            keyring = {self.keyring}
            public_addr = 127.0.0.1
            run_dir = {self.dir}
            crash_dir = {self.dir}
            log_to_file = false
            mon_cluster_log_to_file = false
            mon_data = {self.dir}/mon
            osd_data = {self.dir}/osd
            mon_allow_pool_delete = true
            mon_data_avail_crit = 0
            osd_pool_default_size = 1
            osd_pool_default_pg_num = 4
            bluestore_block_size = {8 << 30}
            paxos_propose_interval = 0.05\n""")
        self.keyring.touch()
        caps = [word for kind in ("mon", "osd", "mds", "mgr")
                for word in ("--cap", kind, "allow *")]
        for name in ("mon.", "client.admin", "osd.0", "mds.a"):
            self.run("ceph-authtool", self.keyring, "--gen-key", "-n", name, *caps)
        self.key = self.run("ceph-authtool", self.keyring, "-p").strip()
        monmap = self.dir / "monmap"
        self.run("monmaptool", "--create", "--fsid", fsid,
                 "--addv", "a", f"[v2:{self.monitor}]", monmap)
        self.run("ceph-mon", "--mkfs", "-i", "a", "--monmap", monmap)
        self.spawn("mon", "ceph-mon", "-f", "-i", "a")
        self.run("ceph", "osd", "create", fsid)
        (self.dir / "osd").mkdir()
        self.run("ceph-osd", "--mkfs", "-i", "0", "--osd-uuid", fsid)
        self.spawn("osd", "ceph-osd", "-f", "-i", "0")
        for pool in ["rbd"] + ["files.meta", "files.data"] * self.files:
            self.run("ceph", "osd", "pool", "create", pool)
        if self.files:
            self.run("ceph", "fs", "new", "files", "files.meta", "files.data")
            self.spawn("mds", "ceph-mds", "-f", "-i", "a")
            harness.wait_for("the MDS", lambda: "active" in self.run("ceph", "mds", "stat"),
                             timeout_s=120, poll_s=0.5)
        self.run("rbd", "pool", "init", "rbd")
