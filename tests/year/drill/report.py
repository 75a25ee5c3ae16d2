"""The drill's log, and the faults after which it goes on."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

_BEGAN = time.monotonic()
faults: list[str] = []
_expected: list[list[str]] = []


def elapsed_s() -> float:
    return time.monotonic() - _BEGAN


def say(text: str) -> None:
    """Log text with the seconds since the start."""
    lines = text.rstrip().replace("\n", "\n" + " " * 10)
    print(f"{elapsed_s():7.1f} {lines}", flush=True)


def fault(summary: str, evidence: str = "") -> None:
    """Record a broken promise. The drill goes on to find more, and fails at its end."""
    if _expected:
        _expected[-1].append(summary)
        return
    faults.append(summary)
    say(f"FAULT: {summary}\n{evidence}")


@contextmanager
def expecting_faults() -> Iterator[list[str]]:
    """Collect the faults that the self-test provokes, so that they do not count."""
    _expected.append([])
    try:
        yield _expected[-1]
    finally:
        _expected.pop()
