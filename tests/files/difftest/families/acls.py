"""Access ACLs, default ACLs and the umask. The other families meet the rights that they give."""

import os
import stat

from .. import choose
from ..actors import SHARED_GROUP
from ..calls import ACL, DEFAULT_ACL, Tag, encode_acl
from ..run import USERS, Run
from . import names

RIGHTS = 7, 7, 7, 7, 6, 5, 4, 3, 1, 0


def _random_acl(run: Run, is_setgid: bool) -> bytes:
    random = run.random
    named = [(Tag.USER, uid) for uid in USERS] + [(Tag.GROUP, SHARED_GROUP), (Tag.GROUP, USERS[0])]
    entries = random.sample(named, random.randint(0, 3))
    # Rarely without the mask that named entries require.
    if random.random() < (0.95 if entries else 0.3):
        entries.append((Tag.MASK, -1))
    entries += [(Tag.OWNER, -1), (Tag.OWNING_GROUP, -1), (Tag.OTHER, -1)]
    # Setgid comes only with group execute, as in the family `modes`.
    return encode_acl([(tag, random.choice(RIGHTS) | is_setgid, number)
                       for tag, number in sorted(entries)])


def change(run: Run) -> None:
    actor, name = choose.actor(run), run.random.choice([ACL, DEFAULT_ACL])
    path = choose.path(run, stat.S_ISDIR if name == DEFAULT_ACL else bool)
    on_ext4 = run.cluster.ext4 / path
    if not os.path.exists(on_ext4):
        return

    def rights() -> tuple[int, dict[str, bytes]]:
        return on_ext4.stat().st_mode, run.roots[0].on_ext4("listxattr", path).value

    before = rights()
    if run.random.random() < 0.2:
        actor.call("removexattr", path, name)
    else:
        actor.call("setxattr", path, name, _random_acl(run, bool(before[0] & stat.S_ISGID)))
    if rights() == before:
        run.attributes.uncertain.add(run.inode(path, follow=True))
    _compare(run, path)


def create_with_umask(run: Run) -> None:
    """A default ACL takes the place of the umask."""
    if len(run.entries()) >= names.ENTRIES_MAX:
        return
    actor, path, random = choose.actor(run), choose.any_path(run), run.random
    mode = random.choice([0o777, 0o666, 0o750, 0o640])
    actor.call("umask", random.choice([0o022, 0o027, 0o077]))
    match random.randrange(4):
        case 0:
            actor.call("mkdir", path, mode)
        case 1:
            actor.call("mknod", path, stat.S_IFSOCK | mode)
        case 2:
            run.open(actor, path, os.O_RDWR | os.O_CREAT, mode)
        case 3:
            folder = os.path.dirname(path) or "."
            if handle := run.open(actor, folder, os.O_RDWR | os.O_TMPFILE, mode):
                run.stat(actor, handle)
    actor.call("umask", 0)
    _compare(run, path)


def _compare(run: Run, path: str) -> None:
    for user in run.users:
        for right in os.R_OK, os.W_OK, os.X_OK:
            user.call("access", path, right)
    choose.actor(run).call("listxattr", path)
    run.stat(choose.actor(run), path)


STEPS = {change: 8, create_with_umask: 5}
