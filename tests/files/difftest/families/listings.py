"""A long listing of a large directory, while both mounts change the directory and its files."""

import collections
import os

from harness import Failure

from .. import choose
from ..attributes import compare_exact
from ..calls import to_stat
from ..linux import PAGE
from ..run import Handle, Mapping, Run

FOLDER = "_large"
# More than the 1,000 entries that the metadata server returns at once.
NAMES = [f"{index:04}".ljust(20 + index % 200, "n") for index in range(1200)]
DT_REG = 8


def _fill(run: Run, name: str, by_mapping: bool) -> tuple[Handle, Mapping | None]:
    """Grows an empty file and leaves its data unflushed."""
    handle = run.must_open(run.random.choice(run.roots), f"{FOLDER}/{name}")
    pieces = [(0, run.random.randbytes(2 * PAGE))]
    if not by_mapping:
        run.write(handle, pieces)
        return handle, None
    run.truncate(handle, 2 * PAGE)
    mapping = run.map(handle, 0, 2 * PAGE)
    run.store(mapping, pieces)
    return handle, mapping


def _list_more(run: Run, lister: int, slot: int, seen: collections.Counter[str]) -> bool:
    actor = run.roots[lister]
    entries = actor.on_nacre("list_long", slot, 32768).value
    for name, ino, kind, attributes in entries:
        seen[name] += 1
        path = run.cluster.ext4 / FOLDER / name
        if name in (".", ".."):
            continue
        if bool(attributes) != path.exists():
            raise Failure(f"{actor.name}: {name} exists on only one of Nacre and ext4")
        if attributes:
            compare_exact(f"{actor.name}: {name}", attributes, to_stat(path.lstat()))
            if (ino, kind) != (attributes.ino, DT_REG):
                raise Failure(f"{actor.name}: {name} is listed as inode {ino} of type {kind}")
    return bool(entries)


def list_large(run: Run) -> None:
    random, slot = run.random, next(run.slots)
    if not (run.cluster.ext4 / FOLDER).exists():
        run.roots[0].call("mkdir", FOLDER, 0o777)
        run.roots[0].call("create_all", [f"{FOLDER}/{name}" for name in NAMES])
    lister, seen = random.randrange(len(run.roots)), collections.Counter[str]()
    run.roots[lister].call("open", slot, FOLDER, os.O_RDONLY | os.O_DIRECTORY, 0)
    chosen = random.sample(NAMES, 15)
    grown, moved, filled = chosen[:12], chosen[12:], []
    for turn, old in enumerate(moved):
        _list_more(run, lister, slot, seen)
        filled += [_fill(run, name, random.random() < 0.7) for name in grown[turn::len(moved)]]
        choose.actor(run).call("rename", f"{FOLDER}/{old}", f"{FOLDER}/{old}.moved", 0)
    while _list_more(run, lister, slot, seen) and max(seen.values()) == 1:
        pass
    run.roots[lister].call("close", slot)

    # POSIX leaves open whether names that come or go during a listing appear in it.
    optional = {*moved, *(f"{name}.moved" for name in moved)}
    if wrong := (set(seen) ^ {".", "..", *NAMES}) - optional:
        raise Failure(f"the listing lacks or invents {len(wrong)} names, such as {min(wrong)}")
    if max(seen.values()) > 1:
        raise Failure(f"the listing repeats {seen.most_common(1)[0][0]}")
    for handle, mapping in filled:
        if mapping:
            run.unmap(mapping)
        run.close(handle)
    for name in grown:
        random.choice(run.roots).call("content", f"{FOLDER}/{name}")
        random.choice(run.roots).call("truncate", f"{FOLDER}/{name}", 0)
    random.choice(run.roots).call("listdir", FOLDER)
    for name in moved:
        run.roots[0].call("rename", f"{FOLDER}/{name}.moved", f"{FOLDER}/{name}", 0)


STEPS = {list_large: 1}
