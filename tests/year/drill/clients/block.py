"""A virtual machine's disk: the install page's image, over NBD."""

import subprocess
import time
from collections.abc import Callable, Collection
from pathlib import Path

import nbd

from ..sandbox import ROOT
from .client import Client, RequestFailed, end

IMAGE = "rbd/vm1"
OBJECT_BYTES = 4 << 20
OBJECTS = 32
SLOT_BYTES = 16 << 10
# The flags of a listening socket in /proc/net/unix.
UNIX_LISTENING = "00010000"


def _offset(key: int) -> int:
    """Consecutive keys go to different objects, and so to different OSDs."""
    stripe, column = divmod(key, OBJECTS)
    group, slot = divmod(stripe, OBJECT_BYTES // SLOT_BYTES)
    return (group * OBJECTS + column) * OBJECT_BYTES + slot * SLOT_BYTES


def _is_listening(socket: Path) -> bool:
    """The file exists from `bind`, but connections are refused until `listen`."""
    rows = (line.split() for line in Path("/proc/net/unix").read_text().splitlines())
    return any(row[3] == UNIX_LISTENING and row[-1] == str(socket) for row in rows)


def _complete(handle: nbd.NBD, submit: Callable[[], object]) -> None:
    """Wait for a request. libnbd's blocking calls would stop all other Python threads."""
    try:
        cookie = submit()
        while not handle.aio_command_completed(cookie):
            if handle.poll(0) == 0:
                time.sleep(0.003)
    except nbd.Error as error:
        raise RequestFailed(str(error)) from error


class BlockClient(Client):
    name = "block"
    manual_row = "Images: NBD gateway"
    sizes_bytes = (4096, 4096, SLOT_BYTES)

    def _open(self, role: str) -> tuple[subprocess.Popen[bytes], nbd.NBD]:
        socket = ROOT / f"nbd-{role}.sock"
        socket.unlink(missing_ok=True)
        gateway = self.serve(role, lambda: _is_listening(socket), "nbd", "serve", "--unix", socket)
        handle = nbd.NBD()
        handle.set_export_name(IMAGE)
        try:
            handle.aio_connect_unix(str(socket))
            while handle.aio_is_connecting():
                if handle.poll(0) == 0:
                    time.sleep(0.003)
        except nbd.Error as error:
            raise RequestFailed(str(error)) from error
        return gateway, handle

    def connect(self) -> None:
        self._gateway, self._handle = self._open("writer")

    def disconnect(self) -> None:
        end(self._gateway)

    def write(self, key: int, data: bytes) -> None:
        # No flush: the guide promises that an acknowledged write is durable.
        buffer = nbd.Buffer.from_bytearray(bytearray(data))
        _complete(self._handle, lambda: self._handle.aio_pwrite(buffer, _offset(key)))

    def drop(self, key: int) -> None:
        _complete(self._handle, lambda: self._handle.aio_zero(SLOT_BYTES, _offset(key)))

    def read_back(self, keys: Collection[int]) -> dict[int, bytes]:
        gateway, handle = self._open("reader")
        found = {}
        for key in keys:
            buffer = nbd.Buffer(self.sizes_bytes[key % len(self.sizes_bytes)])
            _complete(handle, lambda: handle.aio_pread(buffer, _offset(key)))
            found[key] = bytes(buffer.to_bytearray())
        end(gateway)
        return found
