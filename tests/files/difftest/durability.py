"""Which bytes a mount may lose when it is killed or evicted."""

from dataclasses import dataclass

from harness import Failure


@dataclass
class Change:
    # The mount that may still lose the change; None once it is durable.
    mount: str | None
    offset: int
    length: int
    # What the change replaced. Shorter than `length` if the file ended there.
    old: bytes
    old_size: int


class Durability:
    """Keeps, for each inode, the changes since the oldest one that is not durable yet."""

    def __init__(self) -> None:
        self.changes: dict[bytes, list[Change]] = {}

    def record(self, inode: bytes, change: Change) -> None:
        if change.mount or inode in self.changes:
            self.changes.setdefault(inode, []).append(change)

    def truncated(self, mount: str, inode: bytes, old_size: int, size: int) -> None:
        """What was cut off never comes back. Growth and the new times may be lost, as a write."""
        if size < old_size:
            self.record(inode, Change(None, size, old_size - size, b"", old_size))
        self.record(inode, Change(mount, 0, 0, b"", min(old_size, size)))

    def synced(self, mount: str, inode: bytes) -> None:
        changes = self.changes.pop(inode, [])
        for change in changes:
            if change.mount == mount:
                change.mount = None
            self.record(inode, change)

    def synced_all(self, mount: str) -> None:
        for inode in list(self.changes):
            self.synced(mount, inode)

    def at_risk(self, mount: str, inode: bytes) -> bool:
        return any(change.mount == mount for change in self.changes.get(inode, []))

    def judge(self, what: str, mount: str, inode: bytes, nacre: bytes, ext4: bytes) -> None:
        """Fails unless the loss of `mount` explains every difference."""
        changes = self.changes[inode]
        least = min(len(ext4), *(change.old_size for change in changes if change.mount == mount))
        if not least <= len(nacre) <= len(ext4):
            raise Failure(f"{what} has {len(nacre)} bytes, not between {least} and {len(ext4)}")
        nacre = nacre.ljust(len(ext4), b"\0")
        if nacre == ext4:
            return
        # Going back in time, a byte is explained by a value it had, until a durable change.
        open_bytes = {at for at, (one, other) in enumerate(zip(nacre, ext4)) if one != other}
        lost: set[int] = set()
        for change in reversed(changes):
            end = min(change.offset + change.length, len(ext4))
            covered = open_bytes.intersection(range(change.offset, end))
            if change.mount == mount:
                old = change.old.ljust(end - change.offset, b"\0")
                open_bytes -= {at for at in covered if nacre[at] == old[at - change.offset]}
            else:
                open_bytes -= covered
                lost |= covered
        if lost := lost | open_bytes:
            raise Failure(f"{what} has lost {len(lost)} durable bytes, "
                          f"from {min(lost)} to {max(lost)}")
