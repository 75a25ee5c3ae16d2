"""A development cluster with one gateway of each kind, and load on all of them."""

import contextlib
import json
import os
import re
import subprocess
import threading
from functools import partial
from pathlib import Path

import harness

HOSTILE_IMAGE = '<b>"} 1\\'
HOSTILE_SOCKET = 'a"}\n\x1b.sock'
TIMEOUT_S = 300

run = partial(harness.run, timeout_s=TIMEOUT_S)
wait = partial(harness.wait_for, timeout_s=TIMEOUT_S, poll_s=0.5,
               retry_on=(AssertionError, OSError))


def nacre(words, *more):
    return run("nacre", *words.split(), *more)


def curl(*arguments):
    return run("curl", "-sS", "--noproxy", "*", *arguments)


class Cluster(harness.DevCluster):
    """Lives in the current directory. Closing `stack` ends all its processes."""

    def __init__(self, stack, is_long):
        super().__init__("nacre", Path("cluster"), timeout_s=TIMEOUT_S)
        self.is_long = is_long
        self.stack, self.processes, self.key, self.s3_url = stack, {}, None, None
        self.has_devices = os.geteuid() == 0 and os.access("/dev/fuse", os.W_OK)
        stack.enter_context(self.running("--mons", "3", "--osds", "3", "--size", "1G", "--fs"))
        os.environ["NACRE_CLUSTER"] = str(self.admin_credential)
        nacre("pool create rbd --pg-num 16 --application rbd")
        for image in ("disk", HOSTILE_IMAGE):
            nacre("image create --size 256M", f"rbd/{image}")

    def start(self, name, *command):
        log = Path(f"{name}.log")
        # `logged` must not find the address of an earlier process with this name.
        log.unlink(missing_ok=True)
        process = harness.spawn(log, *command)
        self.stack.callback(harness.kill, process)
        self.processes[name] = process

    def logged(self, name, pattern):
        log = Path(f"{name}.log")
        return wait(f"{pattern} in {log}", lambda: re.search(pattern, log.read_text()))

    def start_gateways(self):
        """Returns the kinds of gateways that run."""
        self.key = json.loads(nacre("s3 user create alice --json"))
        nacre("auth get client.nbd -o nbd.nacre --cap", "mon=allow r", "--cap", "osd=allow rwx")
        commands = {
            "rgw": "s3 serve --listen 127.0.0.1:0 --workers 2",
            "nbd": f"--cluster nbd.nacre nbd serve --unix {HOSTILE_SOCKET} --unix nbd.sock",
            "csi": "csi --socket csi.sock",
        }
        if self.has_devices:
            os.mkdir("mnt")
            self.start("keeper", "nacre", "node", "keep", "--dir", "node")
            commands["node"] = "node serve --dir node --names names --wait-for-keeper"
            commands["mount"] = "fs mount files mnt --foreground"
            self.stack.callback(subprocess.run, ["umount", "-qlc", os.path.abspath("mnt")])
        else:
            print("skipped: the mount and the node daemon need root")
        for name, words in commands.items():
            self.start(name, "nacre", *words.split(" "))
        self.s3_url = self.logged("rgw", r"(http://\S+)\n")[1]
        return list(commands)

    def s3(self, path, *arguments):
        user = "{access_key}:{secret_key}".format(**self.key)
        signing = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", user]
        payload = ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return curl("--fail-with-body", *signing, *payload, *arguments, self.s3_url + path)

    def load_once(self, image="disk"):
        """Writes and reads 4 KiB: 64 times over NBD, and once through S3 and the mount."""
        steps = [f"-c{op} {4 * n}M 4k" for n in range(64) for op in ("write", "read")]
        options = f"driver=nbd,server.type=unix,server.path=nbd.sock,export=rbd/{image}"
        run("qemu-io", *steps, "--image-opts", options)
        self.s3("/bucket/key", "-X", "PUT", "--data-binary", "x" * 4096)
        self.s3("/bucket/key")
        grpc = ["--http2-prior-knowledge", "-H", "content-type: application/grpc"]
        Path("empty-message").write_bytes(bytes(5))
        curl(*grpc, "--unix-socket", "csi.sock", "--data-binary", "@empty-message",
             "-o", os.devnull, "http://localhost/csi.v1.Identity/Probe")
        if self.has_devices:
            run("dd", "if=/dev/zero", "of=mnt/file", "bs=4k", "count=1", "conv=fsync")
            run("dd", "if=mnt/file", "of=/dev/null", "bs=4k", "count=1", "iflag=direct")

    @contextlib.contextmanager
    def load(self):
        stop = threading.Event()

        def repeat():
            while not stop.wait(1):
                self.load_once()

        thread = threading.Thread(target=repeat)
        thread.start()
        try:
            yield
            assert thread.is_alive(), "the load failed"
        finally:
            stop.set()
            thread.join()
