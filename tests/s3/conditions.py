"""Writers race with If-Match and If-None-Match until the file `end` is there. See `conditions`."""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
from obstore.exceptions import AlreadyExistsError, GenericError, PreconditionError
from obstore.store import S3Store

ENDPOINT = sys.argv[1]
WRITERS = 4
# An object of this size lies outside its range.
PADDING = b" " * 200_000

boto3.client("s3", endpoint_url=ENDPOINT).create_bucket(Bucket="race")
store = S3Store("race", endpoint=ENDPOINT, client_options={"allow_http": True})


def words(got):
    return bytes(got.bytes()).split()


def write(writer):
    """Adds words to one list, and claims a name for each length of it. Answers what succeeded."""
    added, won, refused = [], [], 0
    for number in itertools.count():
        if Path("end").exists():
            return added, won, refused
        word = f"{writer}.{number}".encode()
        try:
            got = store.get("list")
            etag, before = got.meta["e_tag"], words(got)
            # Rivals put the same size, or small puts would win the races.
            padding = PADDING * (len(before) % 2)
            name = f"names/{len(before)}"
            try:
                store.put(name, word + padding, mode="create")
                won.append((name, word))
            except AlreadyExistsError:
                refused += 1
            store.put("list", b" ".join(before + [word]) + padding, mode={"e_tag": etag})
            added.append(word)
        except PreconditionError:
            refused += 1
        except GenericError:
            pass  # The gateway died under the request, which may or may not have been done.


store.put("list", b"")
Path("begun").touch()
with ThreadPoolExecutor(WRITERS) as threads:
    added, won, refused = zip(*threads.map(write, range(WRITERS)))
added, won, found = sum(added, []), sum(won, []), words(store.get("list"))
print(f"{len(added)} updates, {len(won)} names won, {sum(refused)} puts refused")
assert min(len(added), len(won), sum(refused)) >= 100, "the writers hardly raced"
large = len(set(added) & set(found[1::2]))
assert min(large, len(added) - large) >= 20, "puts of one size hardly ever succeeded"
assert len(found) == len(set(found)), "an update was done twice"
assert set(added) <= set(found), f"lost: {set(added) - set(found)}"
for name, word in won:
    assert words(store.get(name)) == [word], f"{name} was won twice"
