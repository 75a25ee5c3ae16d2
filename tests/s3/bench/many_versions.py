"""Compares puts to a key with many versions with puts to new keys. See tests/s3/many-versions."""

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from account import Account, percentile, send

RATIO_MAX = 2


def fill(account: Account, versions: int, connections: int) -> None:
    target = account.sign("PUT", "many")

    def write(writer: int) -> list[str | None]:
        connection, written = account.connect(), []
        for number in range(writer, versions, connections):
            reply = send(connection, "PUT", target, b"%d" % number)
            assert reply.status == 200, reply
            written.append(reply.version)
            if number % 10_000 == 9_999:
                print(f"about {number + 1} versions", flush=True)
        return written

    began = time.monotonic()
    with ThreadPoolExecutor(connections) as threads:
        ids = {version for written in threads.map(write, range(connections)) for version in written}
    assert len(ids) == versions, f"{len(ids)} distinct version ids"
    print(f"wrote {versions} versions in {time.monotonic() - began:.0f} s")


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/s3/many-versions")
    parser.add_argument("port", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--versions", type=int, default=100_000)
    parser.add_argument("--puts", type=int, default=1000, help="measured puts of each kind")
    parser.add_argument("--connections", type=int, default=32, help="for writing the versions")
    options = parser.parse_args()
    account = Account("alice", options.port)
    account.s3.put_bucket_versioning(Bucket=account.bucket,
                                     VersioningConfiguration={"Status": "Enabled"})
    fill(account, options.versions, options.connections)

    turns = [(account.sign("PUT", "many"), account.sign("PUT", f"new/{number}"))
             for number in range(options.puts)]
    connection, body = account.connect(), os.urandom(4096)
    many: list[float] = []
    new: list[float] = []
    for turn in turns:
        for target, samples in zip(turn, (many, new)):
            reply = send(connection, "PUT", target, body)
            assert reply.status == 200, reply
            samples.append(reply.milliseconds)
    print(f"{'put of 4 KiB':14}{'many, ms':>10}{'new, ms':>10}{'ratio':>8}")
    for label, percent in (("median", 50), ("p99", 99)):
        left, right = percentile(many, percent), percentile(new, percent)
        print(f"{label:14}{left:10.2f}{right:10.2f}{left / right:8.2f}")
    return int(percentile(many, 50) > RATIO_MAX * percentile(new, 50))


sys.exit(main())
