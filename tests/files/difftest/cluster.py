"""What the test runs on: a dev cluster, its two mounts, and an ext4 on a loop file."""

import contextlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

from harness import DevCluster, Failure, run, spawn, wait_for

from . import linux

POOL = "files.data"
MANUAL_CAPS = ["mon=allow r", f"osd=allow rw pool={POOL}"]
CODING = "erasure_min_bytes 4096", "erasure_idle_seconds 1", "erasure 2+1"
# The least that an OSD accepts, because the fault `full` fills the OSDs.
OSD_BYTES = 1 << 30
COMMAND_SECONDS_MAX = 180
COMMAND_OPTIONS = {"timeout_s": COMMAND_SECONDS_MAX, "start_new_session": True}
TREES = "root", "directory", "subvolume", "clone"


def command(*words: str | Path) -> str:
    return run(*words, **COMMAND_OPTIONS)


def _is_running(pid_file: Path) -> bool:
    try:
        status = Path(f"/proc/{int(pid_file.read_text())}/stat").read_text()
    except (OSError, ValueError):
        return False
    return status.rpartition(") ")[2][0] not in "ZX"


class Mount:
    """A mount with the client's credential. Its process is a child of the test."""

    def __init__(self, name: str, program: str, folder: Path) -> None:
        self.name, self.program = name, program
        self.path, self.log = folder / name, folder / f"{name}.log"
        self.credential = folder / "client.nacre"
        self.options: list[str] = []
        self.write_behind = False
        self.process: subprocess.Popen[bytes] | None = None
        self.path.mkdir()

    def start(self) -> None:
        begin = self.log.stat().st_size if self.log.exists() else 0
        self.process = process = spawn(
            self.log, self.program, "--cluster", self.credential, "fs", "mount", "files", self.path,
            "--foreground", *self.options, *(["--write-behind"] if self.write_behind else []),
            start_new_session=True)

        def is_mounted() -> bool:
            said = self.log.read_bytes()[begin:]
            if b"mounted" in said.splitlines():
                return True
            if process.poll() is not None:
                raise Failure(f"cannot mount {self.name}: {said.decode().strip()}")
            return False

        wait_for(f"mount {self.name}", is_mounted, timeout_s=COMMAND_SECONDS_MAX, poll_s=0.05)

    def signal(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)

    def kill(self) -> None:
        if process := self.process:
            self.process = None
            process.kill()
            process.wait(COMMAND_SECONDS_MAX)

    def abort(self) -> None:
        self.signal(signal.SIGKILL)
        # A dead mount may lie under the live one.
        with contextlib.suppress(OSError):
            while True:
                linux.abort_mount(str(self.path))
        self.kill()


class Cluster(DevCluster):
    def __init__(self, program: str, folder: Path, tree: str) -> None:
        super().__init__(program, folder / "cluster", **COMMAND_OPTIONS)
        self.folder, self.tree = folder, tree
        # The copies that stand for snapshots lie beside the tree on ext4.
        self.ext4 = folder / "ext4/tree"
        self.clones = 0
        self.mounts = [Mount(name, program, folder) for name in "AB"]
        self.daemons: list[str] = []
        # The daemons that the test itself has killed.
        self.away: set[str] = set()

    @property
    def subvolume(self) -> str:
        """The name of the subvolume under test, or an empty string."""
        return f"v{self.clones}" if self.tree in ("subvolume", "clone") else ""

    def start(self, more_caps: list[str], is_coded: bool) -> None:
        image = self.folder / "ext4.img"
        self.ext4.parent.mkdir()
        command("mkfs.ext4", "-q", "-b4096", "-I256", "-Elazy_journal_init", image, "2G")
        command("mount", "-o", "loop,noatime,nobarrier,noinit_itable", image, self.ext4.parent)
        self.ext4.mkdir()
        self.dev("up", "--fs", "--size", str(OSD_BYTES))
        for setting in CODING if is_coded else ():
            self.admin("pool", "set", "files.data", *setting.split(), "--yes-i-really-mean-it")
        self.daemons = sorted(os.listdir(self.dir / "pids"))
        caps = [word for cap in MANUAL_CAPS + more_caps for word in ("--cap", cap)]
        self.admin("auth", "get", "client.test", *caps, "-o", self.mounts[0].credential)
        if self.subvolume:
            self.admin("fs", "subvolume", "create", "files", self.subvolume, "--size", "100G")
            self.authorize_tenant()
        elif self.tree == "directory":
            self.mounts[0].start()
            command("mkdir", "-p", self.mounts[0].path / "some/where")
            self.unmount(self.mounts[0])
            for mount in self.mounts:
                mount.options = ["--path", "/some/where"]
        for mount in self.mounts:
            mount.start()

    def authorize_tenant(self) -> None:
        """Later mounts are of the subvolume, with a credential for it alone."""
        name, credential = self.subvolume, self.folder / f"{self.subvolume}.nacre"
        self.admin("fs", "subvolume", "authorize", "files", name, f"client.{name}",
                   "-o", credential)
        for mount in self.mounts:
            mount.credential, mount.options = credential, ["--subvolume", name]

    def unmount(self, mount: Mount) -> None:
        self.admin("fs", "umount", mount.path)
        # The process ends its session after the unmount. Killed earlier, it would count as mounted.
        if mount.process:
            mount.process.wait(COMMAND_SECONDS_MAX)
        mount.kill()

    def active_mds(self) -> str:
        if self.subvolume:
            return self.query("fs", "subvolume", "info", "files", self.subvolume)["mds"]
        return self.query("fs", "status")["filesystems"][0]["mds"]

    def scrub(self) -> None:
        tree = ["--subvolume", self.subvolume] if self.subvolume else []
        status = self.query("fs", "scrub", "start", "files", *tree)
        if status["found"]:
            raise Failure(f"the scrub found damage: {status}")

    def named(self, kind: str) -> list[str]:
        return [daemon for daemon in self.daemons if daemon.startswith(kind)]

    def kill(self, daemons: list[str]) -> None:
        self.away.update(daemons)
        for daemon in daemons:
            self.dev("kill", daemon)

    def restart(self) -> None:
        for daemon in sorted(self.away):
            self.dev("start", daemon)
        self.away.clear()

    def check_processes(self) -> None:
        for daemon in self.daemons:
            if daemon not in self.away and not _is_running(self.dir / "pids" / daemon):
                last = (self.dir / "log" / f"{daemon}.log").read_text().splitlines()[-1:]
                raise Failure(f"{daemon} has ended: {''.join(last)}")
        for mount in self.mounts:
            if mount.process and mount.process.poll() is not None:
                raise Failure(f"the process of mount {mount.name} has ended")

    def destroy(self) -> None:
        """Ends everything, in whatever state it is, and leaves only the logs."""
        for mount in self.mounts:
            mount.abort()
        for pid_file in self.dir.glob("pids/*"):
            if _is_running(pid_file):
                with contextlib.suppress(Failure):
                    self.dev("kill", pid_file.name)
        with contextlib.suppress(OSError):
            linux.abort_mount(str(self.ext4.parent))
        (self.folder / "ext4.img").unlink(missing_ok=True)
        for log in self.dir.glob("log/*"):
            log.rename(self.folder / log.name)
        shutil.rmtree(self.dir, ignore_errors=True)
