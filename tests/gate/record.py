"""The committed record of results: one line for each step."""

import os
import zlib
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from catalog import BadInput

RECORD = "tests/gate/record.txt"
HEADER = """\
# The results of `./x release`, which writes this file. Each line has a checksum, the step, its
# result, the hash of what it tested, the commit, the day, its seconds, and perhaps a note.
"""


class Outcome(Enum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Result:
    outcome: Outcome
    sources: str
    commit: str
    day: str
    seconds: int
    note: str


def _checksum(text: str) -> str:
    # Each line has its own, so that damage costs only the results that it touches.
    return f"{zlib.crc32(text.encode()):08x}"


def _parse(line: str) -> tuple[str, Result]:
    checksum, _, text = line.partition(" ")
    if checksum != _checksum(text):
        raise ValueError("its checksum does not match")
    name, outcome, sources, commit, day, seconds, *note = text.split(" ")
    return name, Result(Outcome(outcome), sources, commit, day, int(seconds), " ".join(note))


def read(path: Path) -> dict[str, Result]:
    """Return the results by step. A file that does not exist has none."""
    results: dict[str, Result] = {}
    lines = path.read_text(errors="replace").splitlines() if path.exists() else []
    for number, line in enumerate(lines, 1):
        if not line or line.startswith("#"):
            continue
        try:
            name, result = _parse(line)
            if name in results:
                raise ValueError(f"it is the second result of {name}")
        except ValueError as error:
            raise BadInput(f"line {number} of {path} is damaged: {error}. Delete that line, or"
                           " restore the file, and run the gate again")
        results[name] = result
    return results


def write(path: Path, results: dict[str, Result]) -> None:
    """Replace the file, so that a crash leaves either the old results or the new ones."""
    text = HEADER
    for name, result in sorted(results.items()):
        line = " ".join([name, result.outcome.value, result.sources, result.commit, result.day,
                         str(result.seconds), *result.note.split()])
        text += f"{_checksum(line)} {line}\n"

    # Git ignores this name, so a leftover does not count as a changed source.
    scratch = path.with_suffix(".swp")
    with open(scratch, "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    os.replace(scratch, path)
