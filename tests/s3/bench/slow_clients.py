"""Measures one account while another stalls its transfers. See tests/s3/slow-clients."""

import argparse
import multiprocessing
import os
import re
import sys
import time
from collections import Counter
from http.client import HTTPException
from pathlib import Path

from account import Account, percentile, send
from stalls import DOWNLOAD_BYTES, MIB, stall

RATIO_MAX = 2
RSS_MIB_MAX = 512
# Before each measurement. Errors in this time count, latencies do not.
SETTLE_SECONDS = 5
SIZES = {"4 KiB": 4096, "1 MiB": MIB}


class Workload:
    """Puts and gets objects of each size, one request at a time."""

    def __init__(self, account: Account) -> None:
        self.account = account
        self.errors: Counter[str] = Counter()
        self.requests = [(f"{method} {label}", method, account.sign(method, str(size)), body)
                         for label, size in SIZES.items() for body in [os.urandom(size)]
                         for method in ("PUT", "GET")]

    def run(self, seconds: float) -> dict[str, list[float]]:
        samples: dict[str, list[float]] = {name: [] for name, *_ in self.requests}
        connection, end = self.account.connect(), time.monotonic() + seconds
        while time.monotonic() < end:
            for name, method, target, body in self.requests:
                try:
                    reply = send(connection, method, target, body if method == "PUT" else None)
                except (OSError, HTTPException) as error:
                    self.errors[f"{name}: {type(error).__name__}"] += 1
                    connection.close()
                    continue
                if reply.status != 200:
                    self.errors[f"{name}: {reply.status}"] += 1
                elif method == "GET" and reply.body != body:
                    self.errors[f"{name}: wrong bytes"] += 1
                else:
                    samples[name].append(reply.milliseconds)
        connection.close()
        return samples


def peak_rss_mib(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/s3/slow-clients")
    parser.add_argument("port", type=int, help=argparse.SUPPRESS)
    parser.add_argument("pid", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--stalls", type=int, default=1000, help="stalled transfers")
    parser.add_argument("--seconds", type=int, default=20, help="length of each measurement")
    options = parser.parse_args()
    slow, workload = Account("slow", options.port), Workload(Account("other", options.port))
    slow.s3.put_object(Bucket=slow.bucket, Key="download", Body=os.urandom(DOWNLOAD_BYTES))
    workload.run(SETTLE_SECONDS)
    idle = workload.run(options.seconds)

    context = multiprocessing.get_context("fork")
    pipe, child = context.Pipe()
    stalls = context.Process(target=stall, args=(slow, options.stalls, child), daemon=True)
    stalls.start()
    child.close()
    while not pipe.poll():
        workload.run(1)
    pipe.recv()
    workload.run(SETTLE_SECONDS)
    stalled = workload.run(options.seconds)
    pipe.send(None)
    open_mean, endings = pipe.recv()
    rss_mib = peak_rss_mib(options.pid)

    print(f"{'p99, ms':12}{'idle':>10}{'stalled':>10}{'ratio':>8}  samples")
    within = True
    for name in idle:
        before, during = percentile(idle[name], 99), percentile(stalled[name], 99)
        within &= during / before <= RATIO_MAX
        print(f"{name:12}{before:10.2f}{during:10.2f}{during / before:8.2f}  "
              f"{len(idle[name])}, {len(stalled[name])}")
    print(f"errors of the other account: {dict(workload.errors) or 0}")
    print(f"peak RSS of the gateway: {rss_mib:.0f} MiB")
    print(f"stalled transfers open on average: {open_mean:.0f} of {options.stalls}")
    print(f"ended by the gateway and started again: {dict(endings) or 0}")
    return 0 if within and not workload.errors and rss_mib <= RSS_MIB_MAX else 1


sys.exit(main())
