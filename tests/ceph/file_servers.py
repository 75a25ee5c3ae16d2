"""Sets a file server up as docs/guide/nfs-smb.md says, beside a FUSE mount of its files."""

import contextlib
import fcntl
import re
import socket
from pathlib import Path

import clusters
from clusters import harness

GUIDE = Path(__file__).resolve().parents[2] / "docs/guide/nfs-smb.md"


def expect(found, wanted):
    assert found == wanted, f"\nfound  {found!r:.1000}\nwanted {wanted!r:.1000}"


def is_locked(path):
    with path.open("r+") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def guide_block(number):
    return re.findall(r"^```\w*\n(.*?)^```", GUIDE.read_text(), re.S | re.M)[number - 1]


def wait_for_port(port):
    harness.wait_for(f"port {port}", lambda: socket.create_connection(("127.0.0.1", port)),
                     timeout_s=120, poll_s=0.2, retry_on=(OSError,)).close()


@contextlib.contextmanager
def fuse_mount(cluster, *options, at="mount"):
    path = cluster.dir / at
    path.mkdir()
    cluster.nacre.admin("fs", "mount", "files", path, *options)
    try:
        yield path
    finally:
        cluster.nacre.admin("fs", "umount", "--force", path)


@contextlib.contextmanager
def site(commands, *private_directories):
    """Restart the script in namespaces of its own. Yield a cluster, and a mount of `files/web`."""
    harness.isolate("/etc/ceph", "/run", *private_directories)
    with clusters.Nacre(files=True) as cluster:
        del cluster.env["CEPH_CONF"]
        cluster.nacre.admin("fs", "subvolume", "create", "files", "web", "--size", "200M")
        nacre = 'nacre() { "$0" --cluster "$admin" "$@"; }; admin=$1\n'
        cluster.run("sh", "-ec", nacre + commands, cluster.nacre.program,
                    cluster.nacre.admin_credential)
        with fuse_mount(cluster, "--subvolume", "web") as top:
            top.chmod(0o1777)
            try:
                yield cluster, top
            except BaseException:
                for log in cluster.dir.glob("*.log"):
                    print(f"{log.name}:\n{log.read_text(errors='replace')[-8000:]}")
                raise
