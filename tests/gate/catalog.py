"""The table of suites in `suites.toml`, checked and expanded into steps."""

import os
import tomllib
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TABLE = "tests/gate/suites.toml"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "nacre"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or CACHE / "target").resolve()

# A killed gate loses only the steps that were running, so these limits bound that loss.
STEP_MINUTES = 40
SOAK_MINUTES = 150
SWEEP_SEEDS_MIN = 200


class BadInput(Exception):
    """Something that the user must correct before the gate can run."""


class Lane(Enum):
    """What else may run on the machine beside a step."""

    # It has timeouts, but most such steps mostly wait. So a second one runs beside it, unless both
    # use the same thing, and so does one step of each of the next two lanes.
    FOREGROUND = "foreground"
    # It runs a cluster of several nodes, or an emulated machine. One of these is enough for two
    # cores. They have their own queue, so that they do not all wait until the end of a pass.
    MACHINES = "machines"
    # Its result does not depend on how much CPU it gets, so it runs at the lowest priority.
    BACKGROUND = "background"
    # It measures pauses or counts instructions, and so needs an idle machine.
    ALONE = "alone"


@dataclass(frozen=True)
class Need:
    """Something that suites require of the machine, and how to get it."""

    about: str
    needs: list[str] = field(default_factory=list)
    packages: list[str] = field(default_factory=list)
    # Variables that it sets unless the user has, and a folder that it adds to PATH.
    variables: dict[str, str] = field(default_factory=dict)
    path: str = ""
    # Shell commands. Without `check`, `get` runs once in each run of the gate.
    check: str = ""
    get: str = ""
    # Getting it is a large build.
    builds: bool = False
    # Why the project's machines cannot get it. The gate then passes without the steps that need it.
    impossible: str = ""

    @property
    def lack(self) -> str:
        """The note in the result of a step that was skipped for this need."""
        return f"needs {self.about}"


@dataclass(frozen=True)
class Step:
    """One command with one result in the record."""

    name: str
    run: str
    needs: list[str] = field(default_factory=list)
    packages: list[str] = field(default_factory=list)
    lane: Lane = Lane.FOREGROUND
    # What it cannot share with another step, from the table's list `exclusive`.
    uses: list[str] = field(default_factory=list)
    soak: bool = False
    # It makes a large build itself.
    builds: bool = False
    # It depends only on the simulator's crates, so edits elsewhere leave its result current.
    pure: bool = False
    # Texts of the lines by which its tests may report a skip.
    may_skip: list[str] = field(default_factory=list)

    @property
    def limit_minutes(self) -> int:
        return SOAK_MINUTES if self.soak else STEP_MINUTES


@dataclass(frozen=True)
class Catalog:
    steps: list[Step]
    needs: dict[str, Need]
    # The files of prose that no test reads, and folders of such files with a final slash.
    prose: list[str]

    def select(self, names: list[str]) -> list[Step]:
        """Return the steps whose names begin with one of `names`, or all if there is none."""
        for name in names:
            if not name or not any(step.name.startswith(name) for step in self.steps):
                raise BadInput(f"no suite is called '{name}': './x release --list' names them")
        return [step for step in self.steps if step.name.startswith(tuple(names) or "")]

    def needs_of(self, names: list[str]) -> list[str]:
        """Return these needs, each after those that it has itself."""
        ordered = [each for name in names
                   for each in [*self.needs_of(self.needs[name].needs), name]]
        return list(dict.fromkeys(ordered))


def read_toml(path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(path.read_text())
    except (OSError, ValueError) as error:
        raise BadInput(f"cannot read {path}: {error}") from error


def _steps_of(name: str, suite: dict[str, Any], skips: dict[str, str]) -> list[Step]:
    """Expand a suite into one step, one for each word of `each`, or `parts` ranges of seeds."""
    command, words = suite.pop("run"), suite.pop("each", [])
    seeds, parts = suite.pop("seeds", 0), suite.pop("parts", 1)
    suite["lane"] = Lane(suite.get("lane", "foreground"))
    suite["may_skip"] = [skips[skip] for skip in suite.get("may_skip", [])]

    if words:
        return [Step(f"{name}-{word}", command.replace("{each}", word), **suite) for word in words]
    if not seeds:
        return [Step(name, command, **suite)]

    if seeds < SWEEP_SEEDS_MIN or seeds % parts:
        raise ValueError(f"a sweep needs at least {SWEEP_SEEDS_MIN} seeds, in equal parts")
    size = seeds // parts
    return [Step(f"{name}-{part + 1}" if parts > 1 else name,
                 f"{command} --from {part * size} --seeds {size}", **suite)
            for part in range(parts)]


def load() -> Catalog:
    table = read_toml(ROOT / TABLE)
    place = "its top level"
    try:
        catalog = Catalog([], {}, table["prose"])
        for name, need in table["need"].items():
            place = f"the need '{name}'"
            # A need can refer only to those above it, which rules out cycles.
            catalog.needs_of(need.get("needs", []))
            catalog.needs[name] = Need(**need)

        for name, suite in table["suite"].items():
            place = f"the suite '{name}'"
            catalog.needs_of(suite.get("needs", []))
            for unknown in set(suite.get("uses", [])) - set(table["exclusive"]):
                raise KeyError(unknown)
            catalog.steps.extend(_steps_of(name, suite, table["skip"]))
    except KeyError as error:
        raise BadInput(f"{TABLE}: {place} lacks {error}, or names it before it is defined")
    except (TypeError, ValueError) as error:
        raise BadInput(f"{TABLE}: {place} is wrong: {error}")

    if len({step.name for step in catalog.steps}) < len(catalog.steps):
        raise BadInput(f"{TABLE}: two steps have the same name")
    return catalog
