"""Workloads that notice a lost, repeated or stale operation on a shared volume.

Usage: restarts.py load|evicted FIRST_MOUNT SECOND_MOUNT

The test restarts the first mount's daemon. It cannot have files open there itself: starting a
daemon closes its copies of them, which waits for a daemon.
"""

import ctypes
import errno
import fcntl
import mmap
import multiprocessing
import os
import random
import struct
import sys
import time
from functools import partial

import harness

MODE, FIRST, SECOND = sys.argv[1:]
CREATE = os.O_RDWR | os.O_CREAT
WHOLE_FILE = struct.pack('hhqqi', fcntl.F_WRLCK, 0, 0, 0, 0)
TRY_LOCK = {
    'flock': lambda file: fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB),
    'posix': lambda file: fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB),
    'ofd': lambda file: fcntl.fcntl(file, fcntl.F_OFD_SETLK, WHOLE_FILE),
}

wait_for = partial(harness.wait_for, timeout_s=180, poll_s=0.02)


def fails(code, call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        if error.errno != code:
            raise
        return True
    return False


def read(path):
    with open(path, 'rb') as file:
        return file.read()


def append(root, steps):
    file = os.open(f'{root}/log', os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    for step in steps:
        os.write(file, f'{root == FIRST} {step}\n'.encode())
    os.close(file)


def change_names(root, steps):
    """Each of these calls fails if it is carried out twice."""
    os.mkdir(f'{root}/names')
    os.chdir(f'{root}/names')
    for _ in steps:
        os.mkdir('a')
        with open('a/file', 'xb') as file:
            file.write(b'data')
        os.setxattr('a/file', 'user.key', b'value', os.XATTR_CREATE)
        os.link('a/file', 'link')
        os.rename('a', 'b')
        assert read(f'{SECOND}/names/b/file') == b'data'
        os.unlink('b/file')
        os.unlink('link')
        os.rmdir('b')
        assert os.listdir() == []


def count_in_mapping(root, steps):
    """Loses a count if a lock, a dirty page or an invalidation is lost."""
    file = os.open(f'{root}/counter', os.O_RDWR)
    with mmap.mmap(file, 8) as page:
        for _ in steps:
            fcntl.lockf(file, fcntl.LOCK_EX)
            page[:] = struct.pack('q', struct.unpack('q', page[:])[0] + 1)
            fcntl.lockf(file, fcntl.LOCK_UN)


def change_data(root, steps):
    punch_hole, libc = 3, ctypes.CDLL(None)
    file, model, chance = os.open(f'{root}/data', CREATE), bytearray(), random.Random(1)
    for step in steps:
        start, length = chance.randrange(200_000), chance.randrange(1, 20_000)
        kind = chance.randrange(10)
        if kind < 2:
            os.ftruncate(file, start * kind)
            model = model[:start * kind].ljust(start * kind, b'\0')
        elif kind == 2:
            assert libc.fallocate(file, punch_hole, *map(ctypes.c_long, (start, length))) == 0
            model[start:start + length] = bytes(len(model[start:start + length]))
        elif kind == 3:
            assert read(f'{chance.choice([FIRST, SECOND])}/data') == model, f'step {step}'
        else:
            model = model.ljust(start, b'\0')
            model[start:start + length] = data = chance.randbytes(length)
            assert os.pwrite(file, data, start) == length
        assert os.fstat(file).st_size == len(model), f'step {step}'
    assert read(f'{SECOND}/data') == model


def take_snapshots(root, steps):
    os.mkdir(f'{root}/saved')
    os.chdir(f'{root}/saved')
    file = os.open('file', CREATE)
    for step in steps:
        os.pwrite(file, b'%8d' % step, 0)
        os.mkdir('.snap/one')
        os.pwrite(file, b'replaced', 0)
        with open('.snap/one/file', 'rb') as saved:
            time.sleep(0.1)
            assert int(saved.read()) == step
        os.rmdir('.snap/one')


def keep_open(root, steps):
    """Locks, a removed file and a listing last through all restarts."""
    held, wanted = {}, {}
    for kind, lock in TRY_LOCK.items():
        held[kind], wanted[kind] = (os.open(f'{at}/{kind}', CREATE) for at in (root, SECOND))
        lock(held[kind])
    removed = os.open(f'{root}/removed', CREATE)
    os.write(removed, b'still here')
    os.unlink(f'{SECOND}/removed')
    # More than one getdents(2) returns.
    names = [f'{number:0250}' for number in range(150)]
    os.mkdir(f'{root}/listed')
    for name in names:
        os.symlink('target', f'{root}/listed/{name}')
    directory = os.open(f'{root}/listed', os.O_RDONLY)
    libc = ctypes.CDLL(None)
    part = ctypes.create_string_buffer(32768)
    length = libc.getdents64(directory, part, len(part))
    listed = [name for name in names if name.encode() in part.raw[:length]]
    assert 0 < len(listed) < len(names)
    for _ in steps:
        for kind, lock in TRY_LOCK.items():
            assert fails(errno.EAGAIN, lock, wanted[kind]), f'the {kind} lock is gone'
        time.sleep(0.02)
    assert os.pread(removed, 99, 0) == b'still here'
    assert sorted(listed + os.listdir(directory)) == names
    os.fsync(directory)
    for kind, lock in TRY_LOCK.items():
        os.close(held[kind])
        wait_for(f'the {kind} lock', lambda: not fails(errno.EAGAIN, lock, wanted[kind]))


def load():
    """Replies to each line of input once all workers have advanced, and checks all at its end."""
    with open(f'{FIRST}/counter', 'wb') as counter:
        counter.write(bytes(8))
    jobs = [(work, root) for work in (append, count_in_mapping) for root in (FIRST, SECOND)]
    jobs += [(work, FIRST) for work in (change_names, change_data, take_snapshots, keep_open)]
    context = multiprocessing.get_context('fork')
    stop, counts = context.Event(), context.RawArray('q', len(jobs))

    def steps(index):
        while not stop.is_set():
            yield counts[index]
            counts[index] += 1

    def have_passed(marks):
        assert all(worker.is_alive() for worker in workers), 'a worker has failed'
        return all(count > mark for count, mark in zip(counts, marks))

    workers = [
        context.Process(target=work, args=(root, steps(index)), daemon=True)
        for index, (work, root) in enumerate(jobs)
    ]
    for worker in workers:
        worker.start()
    for _ in sys.stdin:
        marks = list(counts)
        wait_for('progress', lambda: have_passed(marks))
        time.sleep(random.random() / 4)
        print('ok', flush=True)
    stop.set()
    for worker in workers:
        worker.join()
        assert worker.exitcode == 0
    for root in (FIRST, SECOND):
        lines = [line.split() for line in read(f'{root}/log').splitlines()]
        for writer, count in zip((b'True', b'False'), counts):
            assert [int(step) for who, step in lines if who == writer] == list(range(count))
        assert read(f'{root}/counter') == struct.pack('q', counts[2] + counts[3])


def evicted():
    """Does one stage for each line of input."""
    input()
    held, wanted = (os.open(f'{root}/file', CREATE) for root in (FIRST, SECOND))
    TRY_LOCK['flock'](held)
    os.write(held, b'first')
    os.fsync(held)
    print('ok', flush=True)

    input()
    wait_for('the lock', lambda: not fails(errno.EAGAIN, TRY_LOCK['flock'], wanted))
    assert os.pread(wanted, 9, 0) == b'first'
    os.pwrite(wanted, b'second', 0)
    print('ok', flush=True)

    for _ in sys.stdin:
        wait_for('a new session', lambda: not fails(errno.EIO, os.stat, FIRST))
        assert read(f'{FIRST}/file') == b'second'
        assert fails(errno.EIO, os.pread, held, 9, 0)
        assert fails(errno.EIO, os.pwrite, held, b'stale', 0)
        assert fails(errno.EIO, os.pread, held, 9, 0)
        print('ok', flush=True)


{'load': load, 'evicted': evicted}[MODE]()
