"""The record of the last calls, and the wording of differences."""

import collections
import time
from typing import Any

from .worker import Result

LINES_KEPT = 5000


def brief(value: Any) -> str:
    """Describes an argument or a result in a few words."""
    if isinstance(value, Result):
        return value.error or ("ok" if value.value is None else brief(value.value))
    if isinstance(value, bytes) and len(value) > 8:
        return f"<{len(value)} bytes>"
    if isinstance(value, str) and len(value) > 60:
        return repr(f"{value[:16]}...{value[-8:]}")
    if type(value) is tuple:
        return f"({', '.join(map(brief, value))})"
    if isinstance(value, list):
        more = f", ... {len(value)} in all" if len(value) > 4 else ""
        return f"[{', '.join(map(brief, value[:4]))}{more}]"
    return repr(value)


def difference(nacre: Any, ext4: Any) -> str:
    if isinstance(nacre, Result) and not nacre.error and not ext4.error:
        return difference(nacre.value, ext4.value)
    if isinstance(nacre, bytes) and isinstance(ext4, bytes):
        wrong = [at for at, (one, other) in enumerate(zip(nacre, ext4)) if one != other]
        text = f"{len(nacre)} bytes on Nacre, {len(ext4)} on ext4"
        if wrong:
            first = slice(wrong[0], wrong[0] + 8)
            text += (f"; {len(wrong)} differ, from {wrong[0]} to {wrong[-1]}: "
                     f"{nacre[first].hex()} on Nacre, {ext4[first].hex()} on ext4")
        return text
    if isinstance(nacre, list) and isinstance(ext4, list):
        for index, (one, other) in enumerate(zip(nacre, ext4)):
            if one != other:
                return f"item {index}: {difference(one, other)}"
    return f"{brief(nacre)} on Nacre, {brief(ext4)} on ext4"


class Trace:
    def __init__(self, verbose: bool) -> None:
        self.verbose = verbose
        self.lines: collections.deque[str] = collections.deque(maxlen=LINES_KEPT)

    def note(self, text: str) -> None:
        """Adds a line, with the time in UTC as in the daemons' logs."""
        now = time.time()
        clock = time.strftime("%H:%M:%S", time.gmtime(now))
        self.lines.append(f"{clock}.{int(now % 1 * 1000):03} {text}")
        if self.verbose:
            print(self.lines[-1], flush=True)

    def extend(self, text: str) -> None:
        self.lines[-1] += text
        if self.verbose:
            print(" " * 16 + text, flush=True)
