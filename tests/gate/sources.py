"""The hash that binds a step's result to what the step tested."""

import hashlib
import subprocess
from dataclasses import replace
from functools import cached_property
from pathlib import PurePosixPath

from catalog import ROOT, TABLE, BadInput, Catalog, Step, read_toml
from record import RECORD

SIMULATOR = "tests/sim"
# What the simulator's steps use from the folders of other crates, and what they never use.
PURE_STEPS_READ = ("tests/scenarios/", "tests/gate/", "xtask/")
PURE_STEPS_IGNORE = ("deploy/", "docs/")


def git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True,
                          errors="surrogateescape")
    if done.returncode:
        raise BadInput(f"the gate needs a git checkout with a commit: {done.stderr.strip()}")
    return done.stdout


def stamp(path: str) -> int:
    """Return when a file last changed, which no program can set back, or 0 if it is gone."""
    try:
        return (ROOT / path).lstat().st_ctime_ns
    except FileNotFoundError:
        return 0


def _crates_of_simulator() -> set[str]:
    """Return the folders of the simulator and of every crate of ours that it or its tests use."""
    shared = read_toml(ROOT / "Cargo.toml")["workspace"]["dependencies"]
    found, unread = set(), [ROOT / SIMULATOR]
    while unread:
        folder = unread.pop().resolve()
        if folder in found:
            continue
        found.add(folder)

        manifest = read_toml(folder / "Cargo.toml")
        for table in [manifest, *manifest.get("target", {}).values()]:
            for kind in "dependencies", "dev-dependencies", "build-dependencies":
                for name, source in table.get(kind, {}).items():
                    base = folder
                    if isinstance(source, dict) and source.get("workspace"):
                        base = ROOT
                        source = shared[name]
                    if isinstance(source, dict) and "path" in source:
                        unread.append(base / source["path"])
    return {str(folder.relative_to(ROOT)) for folder in found}


class Sources:
    """The files of the checkout at one moment, without the record and unread prose."""

    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog
        self.commit = git("rev-parse", "--short=8", "HEAD").strip()

        # Git's own IDs do not depend on the file times or line endings of a clone.
        entries = (line.split("\t", 1) for line in git("ls-tree", "-rz", "HEAD").split("\0")[:-1])
        self.files = {path: blob for blob, path in entries if self._is_source(path)}

        changes = git("--no-optional-locks", "status", "--porcelain", "-z", "--no-renames",
                      "--untracked-files=all").split("\0")[:-1]
        # Git does not look at a file that is marked assume-unchanged or skip-worktree.
        unseen = [line[2:] for line in git("ls-files", "-vz").split("\0")[:-1] if line[0] != "H"]
        self.uncommitted = list(filter(self._is_source, [line[3:] for line in changes] + unseen))
        self.files |= dict.fromkeys(self.uncommitted, "uncommitted")

    def _is_source(self, path: str) -> bool:
        folders = tuple(name for name in self.catalog.prose if name.endswith("/"))
        return path not in (RECORD, *self.catalog.prose) and not path.startswith(folders)

    def _digest(self, paths: list[str]) -> str:
        # The table is left out, because each step's hash has that step's own part of it.
        listing = repr([(path, self.files[path]) for path in sorted(paths) if path != TABLE])
        return hashlib.sha256(listing.encode()).hexdigest()

    @cached_property
    def _digest_of_all(self) -> str:
        return self._digest(list(self.files))

    @cached_property
    def _digest_of_pure(self) -> str:
        used = _crates_of_simulator() | {"."}

        def is_used(path: str) -> bool:
            # Crates are nested, so a file belongs to the nearest manifest above it.
            crate = next(str(folder) for folder in PurePosixPath(path).parents
                         if str(folder / "Cargo.toml") in self.files)
            return path.startswith(PURE_STEPS_READ) or (
                crate in used and not path.startswith(PURE_STEPS_IGNORE))

        return self._digest(list(filter(is_used, self.files)))

    def hash_of(self, step: Step) -> str:
        files = self._digest_of_pure if step.pure else self._digest_of_all
        # Listing a need as impossible changes the verdict, but not what was tested.
        needs = [replace(self.catalog.needs[name], impossible="")
                 for name in self.catalog.needs_of(step.needs)]
        return hashlib.sha256(repr((files, step, needs)).encode()).hexdigest()[:16]
