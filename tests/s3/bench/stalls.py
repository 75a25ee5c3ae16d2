"""Connections that start a transfer and then stand still or trickle."""

import select
import socket
import time
from collections import Counter
from multiprocessing.connection import Connection

from account import HOST, Account

MIB = 1 << 20
DOWNLOAD_BYTES = 32 * MIB
# Method, Content-Length, bytes sent at once, and bytes sent or read in each second.
KINDS = {
    "headers only": ("PUT", 16 * MIB, 0, 0),
    "half a body": ("PUT", 6 * MIB, 3 * MIB, 0),
    "unread download": ("GET", 0, 0, 0),
    "trickling upload": ("PUT", 16 * MIB, 0, 100),
    "trickling download": ("GET", 0, 0, 1000),
}
# A transfer that the gateway ends starts again after this time. Sooner would be a flood.
RESTART_SECONDS = 5
BODY = memoryview(bytes(3 * MIB))


class Stall:
    def __init__(self, account: Account, number: int) -> None:
        self.kind = list(KINDS)[number % len(KINDS)]
        self.method, length, self.burst, self.trickle = KINDS[self.kind]
        target = account.sign(self.method, f"upload/{number}" if length else "download")
        self.port = account.port
        self.head = (f"{self.method} {target} HTTP/1.1\r\nHost: {HOST}:{self.port}\r\n"
                     f"Content-Length: {length}\r\n\r\n").encode()
        self.socket: socket.socket | None = None
        self.start_at = 0.0
        self.unsent = 0
        self.status = b""

    def start(self) -> None:
        self.socket = socket.socket()
        # Otherwise the kernel would read much of a download for us.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
        self.socket.settimeout(5)
        self.socket.connect((HOST, self.port))
        self.socket.sendall(self.head)
        self.socket.setblocking(False)
        self.unsent, self.status = self.burst, b""

    def advance(self, peer: socket.socket) -> str | None:
        """Returns how the gateway has ended the transfer, if it has."""
        poll = select.poll()
        poll.register(peer, select.POLLIN | select.POLLOUT | select.POLLRDHUP)
        events = sum(flags for _, flags in poll.poll(0))
        if events & select.POLLIN and not self.status:
            self.status = peer.recv(12)[9:]
        if self.status not in (b"", b"200"):
            return self.status.decode()
        if events & (select.POLLRDHUP | select.POLLHUP | select.POLLERR):
            return "closed"
        if self.method == "PUT" and events & select.POLLOUT:
            sent = peer.send(BODY[:self.unsent + self.trickle])
            self.unsent = max(0, self.unsent - sent)
        elif self.method == "GET" and self.trickle and events & select.POLLIN:
            peer.recv(self.trickle)
        return None

    def tick(self, endings: Counter[str]) -> None:
        try:
            if not self.socket and time.monotonic() >= self.start_at:
                self.start()
            ending = self.socket and self.advance(self.socket)
        except BlockingIOError:
            return
        except OSError as error:
            ending = type(error).__name__
        if ending:
            endings[f"{self.kind}: {ending}"] += 1
            if self.socket:
                self.socket.close()
            self.socket, self.start_at = None, time.monotonic() + RESTART_SECONDS


def stall(account: Account, count: int, parent: Connection) -> None:
    """Notifies the parent when all have started, and sends totals when it asks for them."""
    stalls = [Stall(account, number) for number in range(count)]
    endings: Counter[str] = Counter()
    open_counts: list[int] = []
    while not parent.poll():
        for each in stalls:
            each.tick(endings)
            time.sleep(1 / count)
        if not open_counts:
            parent.send(None)
        open_counts.append(sum(each.socket is not None for each in stalls))
    parent.send((sum(open_counts) / len(open_counts), endings))
