"""libnbd against a server with three reactors. Arguments: its UNIX socket and its TCP port.

The images rbd/v0 to rbd/v2 have 16, 17 and 18 MiB, and rbd/v2 is the default export.
"""

import sys

import nbd

SOCKET, PORT = sys.argv[1:]
MIB = 1 << 20


def connect(name, tcp=False, negotiate=False):
    handle = nbd.NBD()
    handle.set_export_name(name)
    handle.set_opt_mode(negotiate)
    handle.add_meta_context(nbd.CONTEXT_BASE_ALLOCATION)
    if tcp:
        handle.connect_tcp("127.0.0.1", PORT)
    else:
        handle.connect_unix(SOCKET)
    return handle


def content(number):
    return bytes([number + 1]) * MIB


owners = [connect(f"rbd/v{number}") for number in range(3)]
for number, owner in enumerate(owners):
    owner.pwrite(content(number), 0)

# On another reactor than the owner's, a write would be refused.
for number, name in [(1, "rbd/v1"), (2, ""), (0, "rbd/v0")]:
    second = connect(name, tcp=True)
    second.pwrite(b"second", MIB)
    assert owners[number].pread(MIB + 6, 0) == content(number) + b"second"
    second.shutdown()

# One handshake visits every reactor, and keeps what it has negotiated.
visitor = connect("", negotiate=True)
for number in [1, 0, 9, 2, 1]:
    visitor.set_export_name(f"rbd/v{number}")
    try:
        visitor.opt_info()
        assert visitor.get_size() == (16 + number) * MIB
    except nbd.Error:
        assert number == 9
visitor.set_export_name("rbd/v2")
visitor.opt_go()
assert visitor.pread(MIB, 0) == content(2)
extents = []
visitor.block_status(MIB, 8 * MIB, lambda _context, _offset, found, _error: extents.extend(found))
assert extents == [MIB, nbd.STATE_HOLE | nbd.STATE_ZERO], extents
