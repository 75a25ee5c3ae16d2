"""An anonymous SMB 2.0.2 client that takes byte-range locks, which smbclient cannot do."""

import socket
from struct import pack, unpack_from

NEGOTIATE, SESSION_SETUP, TREE_CONNECT, CREATE, LOCK = 0, 1, 3, 5, 10
MORE_PROCESSING_REQUIRED, LOCK_NOT_GRANTED = 0xC0000016, 0xC0000055
EXCLUSIVE_AT_ONCE, UNLOCK = 0x12, 0x04
NTLM_ANONYMOUS_UNICODE = 0xA01
READ_WRITE, SHARE_ALL, OPEN_EXISTING = 3, 7, 1


class OpenFile:
    """The layouts are those of MS-SMB2 2.2 and MS-NLMP 2.2.1."""

    def __init__(self, share, name):
        self.link = socket.create_connection(("127.0.0.1", 445), timeout=60).makefile("rwb")
        self.sent = self.tree = self.session = 0
        self.request(NEGOTIATE, pack("<3H30xH", 36, 1, 1, 0x202))
        for layout, step, status in [("<8sII16x", 1, MORE_PROCESSING_REQUIRED), ("<8sI48xI", 3, 0)]:
            token = pack(layout, b"NTLMSSP", step, NTLM_ANONYMOUS_UNICODE)
            self.request(SESSION_SETUP, pack("<HxB8xHH8x", 25, 1, 88, len(token)) + token, status)
        path, name = (text.encode("utf-16le") for text in (rf"\\127.0.0.1\{share}", name))
        self.request(TREE_CONNECT, pack("<H2xHH", 9, 72, len(path)) + path)
        create = pack("<H22xI4xII4xHH8x", 57, READ_WRITE, SHARE_ALL, OPEN_EXISTING, 120, len(name))
        self.file_id = self.request(CREATE, create + name)[128:144]

    def request(self, command, body, expected=0):
        header = pack("<4sH6xHH8xQ4xIQ16x", b"\xfeSMB", 64, command, 1, self.sent, self.tree,
                      self.session)
        self.link.write(pack(">I", len(header + body)) + header + body)
        self.link.flush()
        self.sent += 1
        reply = self.link.read(int.from_bytes(self.link.read(4)))
        status, self.tree, self.session = unpack_from("<8xI24xIQ", reply)
        assert status == expected, f"command {command} gives {status:#x}, not {expected:#x}"
        return reply

    def lock(self, flags, expected=0):
        """Lock or unlock the first ten bytes."""
        self.request(LOCK, pack("<HH4x16sQQI4x", 48, 1, self.file_id, 0, 10, flags), expected)
