"""Runs seeded file calls as several users, and prints each with its result.

Usage: file_calls.py kernel|library ROOT SEED COUNT [FEATURE_TO_AVOID...]
"""

import errno
import functools
import os
import random
import stat
import struct
import sys

import cephfs

ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
USERS = [(0, 0, []), (1, 1, []), (2, 2, [1]), (3, 2, [])]
KINDS = {"E": "absent", "d": "directory", "l": "symlink", "-": "file"}
CALLS_PER_DIRECTORY = 150


class Kernel:
    """The methods of `cephfs.LibCephFS`, as system calls."""

    def __init__(self, root):
        os.chroot(root)
        os.umask(0o002)

    def __getattr__(self, name):
        return getattr(os, name)

    def read(self, fd, offset, length):
        return os.pread(fd, length, offset)

    def write(self, fd, data, offset):
        return os.write(fd, data) if offset < 0 else os.pwrite(fd, data, offset)

    def truncate(self, path, size):
        # Ceph's binding does not follow a symlink here. A negative size gives the same error.
        os.truncate(path, -1 if os.path.islink(path) else size)

    def readlink(self, path, _):
        return os.readlink(path).encode()


class Library:
    def __init__(self, root):
        self.fs = cephfs.LibCephFS(conffile="", conf={"client_acl_type": "posix_acl"})
        self.fs.mount(root.encode())

    def __getattr__(self, name):
        return getattr(self.fs, name)

    def listdir(self, path):
        with self.opendir(path) as stream:
            return [entry.d_name.decode() for entry in iter(stream.readdir, None)][2:]


def outcome(call, *arguments):
    try:
        return call(*arguments) or 0
    except (OSError, cephfs.OSError) as error:
        return errno.errorcode[error.errno]


def perform(fs, name, path, *arguments):
    if name in ("read", "write"):
        fd = fs.open(path, *arguments[:2])
        try:
            return getattr(fs, name)(fd, *arguments[2:])
        finally:
            fs.close(fd)
    result = getattr(fs, name)(path, *arguments)
    if name.endswith("stat"):
        rest = () if stat.S_ISDIR(result.st_mode) else (result.st_size, result.st_nlink)
        return stat.filemode(result.st_mode), result.st_uid, result.st_gid, *rest
    return sorted(result) if name == "listdir" else result


def choose(rng, avoided):
    """Return the name and the arguments of a call."""
    def pick(always, **features):
        more = [one for name, some in features.items() if name not in avoided for one in some]
        return rng.choice([*always, *more])

    def path():
        names = "/".join(rng.choices("abcd", k=pick([1, 1, 1, 2, 2])))
        return pick(["{}"] * 20, dots=["{}/", "{}/.", "a/../{}", "../../{}", "/{}"]).format(names)

    mode = pick([0o777, 0o777, 0o775, 0o750, 0o666, rng.randrange(0o1000)])
    mode |= pick([0, 0, 0o1000], set_id=[0o2000, 0o2000, 0o6000])
    entries = [(1, -1), (2, pick([1, 2, 3])), (4, -1), (8, pick([1, 2])), (16, -1), (32, -1)]
    acl = b"\2\0\0\0" + b"".join(
        struct.pack("<HHi", tag, pick([7, rng.randrange(8)]), who) for tag, who in entries)
    xattr = pick(["user.a"], privileged_xattrs=["trusted.a", "security.a"])
    flags = pick([0, os.O_CREAT, os.O_CREAT, os.O_CREAT | os.O_EXCL, os.O_TRUNC, os.O_NOFOLLOW])
    offset, data = pick([0, 3, (4 << 20) - 2]), rng.randbytes(5)
    name, *arguments = pick([
        ("mkdir", mode), ("mkdir", mode), ("rmdir",), ("unlink",), ("rename", path()),
        ("write", os.O_RDWR | flags, mode, data, offset), ("read", os.O_RDONLY, 0, offset, 20),
        ("write", os.O_WRONLY | os.O_APPEND | flags, mode, data, -1), ("truncate", offset),
        ("stat",), ("listdir",), ("chmod", mode), ("utime", (5, 6)), ("link", path()),
        ("chown", *pick([(1, 1), (2, -1), (-1, 1), (-1, 2), (3, 2)])), ("readlink", 100),
        ("setxattr", xattr, data, pick([0, 1, 2])), ("removexattr", xattr), ("symlink", path()),
        ("setxattr", pick([ACCESS, ACCESS, DEFAULT]), acl, 0),
        ("getxattr", pick([xattr, xattr, ACCESS, DEFAULT]))])
    # O_CREAT through a symlink that ends in a slash can fail with another errno than on Linux.
    return name, path().rstrip("/" if name == "symlink" else ""), *arguments


def kinds(attempt, name, path, *arguments):
    """What a call would be applied to. A feature such as `read_directory` avoids that call."""
    modes = [attempt(how, path)[0] for how in ("stat", "lstat")]
    is_sticky = modes[0][0] == "d" and modes[0][-1] in "tT"
    found = [KINDS[mode[0]] for mode in modes]
    if name == "rename":
        old = attempt("lstat", arguments[0])
        is_free = old == "ENOENT" or old[0][0] in "-l" and found[1] != "directory"
        found += ["conflict"] * (not is_free) + ["itself"] * arguments[0].startswith(path)
    return found + ["sticky"] * is_sticky


def main(side, root, seed, count, *avoided):
    fs, rng = {"kernel": Kernel, "library": Library}[side](root), random.Random(int(seed))
    if side == "kernel":
        # Only with a descriptor does Python follow a symlink here, as libcephfs does.
        fs.link = lambda old, new: os.link(old, new, src_dir_fd=here)
    attempt = functools.partial(outcome, perform, fs)
    for number in range(int(count)):
        if number % CALLS_PER_DIRECTORY == 0:
            fs.mkdir(f"/{seed}.{number}", 0)
            fs.chdir(f"/{seed}.{number}")
            fs.chmod(".", rng.choice([0o777, 0o1777, 0o777 if "set_id" in avoided else 0o2777]))
            here = fs.open(".", os.O_RDONLY, 0)
        (uid, gid, groups), call = rng.choice(USERS), choose(rng, avoided)
        if avoided and any(f"{call[0]}_{kind}" in avoided for kind in kinds(attempt, *call)):
            call = "lstat", call[1]
        os.setgroups([] if "groups" in avoided else groups)
        os.setegid(gid)
        os.seteuid(uid)
        result = attempt(*call)
        os.seteuid(0)
        os.setegid(0)
        print(call[0], (number, uid, *call[1:]), result, attempt("lstat", call[1]), sep="\t")
    # After these calls, Ceph's client can fail an assertion when it unmounts.
    sys.stdout.flush()
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
