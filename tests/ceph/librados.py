"""The C interface of librados, for the calls and arguments that Python's binding does not offer."""

import ctypes
from ctypes import byref, c_char_p, c_int, c_size_t, c_uint64, c_void_p, create_string_buffer

LIBRARY = ctypes.CDLL("librados.so.2")


def call(name, *arguments, result=c_int):
    function = LIBRARY[f"rados_{name}"]
    function.restype = result
    return function(*[c_uint64(it) if isinstance(it, int) else it for it in arguments])


def pointer(name, *arguments):
    return c_void_p(call(name, *arguments, result=c_void_p))


def connect(pool):
    """Return a cluster and an I/O context."""
    cluster, io = c_void_p(), c_void_p()
    assert call("create", byref(cluster), None) == 0
    assert call("conf_read_file", cluster, None) == 0
    assert call("connect", cluster) == 0
    assert call("ioctx_create", cluster, pool, byref(io)) == 0
    return cluster, io


def operate(kind, io, name, *steps, flags=0):
    """Run a "read" or "write" operation. A step is a function's name and its arguments."""
    op = pointer(f"create_{kind}_op")
    for step, *arguments in steps:
        call(f"{kind}_op_{step}", op, *arguments)
    result = call(f"{kind}_op_operate", op, io, name, *[None] * (kind == "write"), flags)
    call(f"release_{kind}_op", op)
    return result


def pairs(iterator):
    """Drain and free an omap iterator."""
    found, key, value, length = [], c_char_p(), c_void_p(), c_size_t()
    while call("omap_get_next", iterator, *map(byref, (key, value, length))) == 0 and key.value:
        found.append((key.value, ctypes.string_at(value, length.value)))
    call("omap_get_end", iterator)
    return found


def lockers(io, name, lock, room=999):
    """Return the result, whether the lock is exclusive, and tags, clients, cookies, addresses."""
    exclusive, lists = c_int(), [(create_string_buffer(room), c_size_t(room)) for _ in range(4)]
    count = call("list_lockers", io, name, lock, byref(exclusive),
                 *[it for buffer, size in lists for it in (buffer, byref(size))])
    texts = [buffer.raw[:size.value].split(b"\0")[:-1] for buffer, size in lists]
    return count, exclusive.value, *texts
