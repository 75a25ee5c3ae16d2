"""What a client was told is durable, and the comparison with what it reads back."""

import hashlib
from collections.abc import Mapping
from random import Random


def payload(label: str, key: int, version: int, size_bytes: int) -> bytes:
    """The contents of one version of one key. The first line names them."""
    head = f"{label} key {key} version {version}\n".encode()
    return head + hashlib.shake_128(head).digest(size_bytes - len(head))


class Ledger:
    """The last acknowledged contents of each key.

    A key is overwritten only after a check has read it, so a new write never hides a lost one.
    """

    def __init__(self, random: Random) -> None:
        self.acked: dict[int, bytes] = {}
        self.writes = 0
        self._random = random
        self._verified: list[int] = []

    def next_key(self) -> int:
        if self._verified and self._random.random() < 0.9:
            return self._verified.pop(self._random.randrange(len(self._verified)))
        return len(self.acked)

    def record(self, key: int, data: bytes) -> None:
        self.acked[key] = data
        self.writes += 1

    def compare(self, found: Mapping[int, bytes]) -> list[str]:
        """Describe each acknowledged write that `found` lacks."""
        losses = []
        for key, data in self.acked.items():
            if found.get(key) != data:
                seen = _describe(found[key]) if key in found else "nothing"
                losses.append(f"acknowledged {_describe(data)}, read {seen}")
        self._verified = [key for key, data in self.acked.items() if found.get(key) == data]
        return losses


def _describe(data: bytes) -> str:
    head = data[:40].split(b"\n")[0]
    return f"{head!r} ({len(data)} bytes, SHA-256 {hashlib.sha256(data).hexdigest()[:8]})"
