"""Modes, owners and extended attributes, as root and as other users."""

import os
import stat

from harness import Failure

from .. import choose
from ..actors import SHARED_GROUP
from ..run import USERS, Run

# Setgid comes only with group execute: without it, Linux versions differ in when they clear it.
PERMISSIONS = 0o777, 0o777, 0o776, 0o775, 0o770, 0o755, 0o711
PLAIN_MODES = 0o666, 0o666, 0o664, 0o644, 0o600, 0o444
SPECIAL_BITS = 0, stat.S_ISUID, stat.S_ISGID, stat.S_ISUID | stat.S_ISGID, stat.S_ISVTX
XATTR_NAMES = "user.a", "user.b", "user.c", "trusted.a"


def chmod(run: Run) -> None:
    random = run.random
    mode = random.choice([random.choice(PERMISSIONS) | random.choice(SPECIAL_BITS),
                          random.choice(PLAIN_MODES)])
    choose.actor(run).call("chmod", choose.path(run), mode)


def chmod_by_acl(run: Run) -> None:
    if paths := run.entries(lambda mode: stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
        path = run.random.choice(paths)
        before = (run.cluster.ext4 / path).stat().st_mode
        mode = before & 0o7000 | run.random.choice(PERMISSIONS)
        choose.actor(run).call("chmod_by_acl", path, mode)
        # An ACL that changes nothing keeps the ctime on ext4.
        if (run.cluster.ext4 / path).stat().st_mode == before:
            run.attributes.uncertain.add(run.inode(path))
        run.stat(choose.actor(run), path)


def chown(run: Run) -> None:
    uid, gid = run.random.choice([-1, 0, *USERS]), run.random.choice([-1, SHARED_GROUP, *USERS])
    actor, path = choose.actor(run), choose.path(run)
    # On a setuid or setgid file this has no effect on Nacre: FUSE does not say who calls.
    on_ext4 = run.cluster.ext4 / path
    if (uid, gid) != (-1, -1) or not os.path.exists(on_ext4) or not on_ext4.stat().st_mode & 0o6000:
        actor.call("chown", path, uid, gid)


def access(run: Run) -> None:
    right = run.random.choice([os.R_OK, os.W_OK, os.X_OK])
    run.random.choice(run.users).call("access", choose.path(run), right)


def change_xattr(run: Run) -> None:
    actor, path, random = choose.actor(run), choose.path(run), run.random
    name = random.choice(XATTR_NAMES)
    if random.random() < 0.3:
        actor.call("removexattr", path, name)
        return
    flags = random.choice([0, 0, os.XATTR_CREATE, os.XATTR_REPLACE])
    # Some versions of ext4 skip a write of the same value, ctime included.
    actor.call("setxattr", path, name, random.randbytes(random.randint(8, 300)), flags)


def read_xattrs(run: Run) -> None:
    actor, path = choose.actor(run), choose.path(run)
    actor.call("getxattr", path, run.random.choice(XATTR_NAMES))
    actor.call("listxattr", path)


def set_system_xattr(run: Run) -> None:
    actor = run.random.choice(run.roots)
    if not actor.on_nacre("setxattr", ".", "system.other", b"1", may_fail=("ENOTSUP",)).error:
        raise Failure("a system.* attribute was accepted")


MODES = {chmod: 8, chmod_by_acl: 3, chown: 4, access: 3}
XATTRS = {change_xattr: 5, read_xattrs: 4, set_system_xattr: 1}
