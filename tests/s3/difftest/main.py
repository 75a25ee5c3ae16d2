"""Runs the seeds and prints the differences. tests/s3/differential starts the servers."""

import argparse
import sys

from compare import Diverged, Pair, Report
from sequence import Sequence
from server import Server


def print_report(report: Report) -> None:
    for name, count in sorted(report.matched.items()):
        print(f"known    {count:5}  {name}")
    for _, instances in sorted(report.unknown.items()):
        where, first = instances[0]
        print(f"UNKNOWN  {len(instances):5}  {first.operation} {first.field}: "
              f"Nacre {first.nacre!r}, MinIO {first.minio!r}\n{'':16}{where}: {first.request}")
    if unused := [entry.name for entry in report.known if entry.name not in report.matched]:
        print("listed, but not seen:", ", ".join(unused))
    if never := sorted(report.requests.keys() - report.successes.keys()):
        print("never succeeded on both:", ", ".join(never))


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/s3/differential")
    parser.add_argument("--pair", nargs=2, action="append", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--seeds", type=int, default=100, help="number of sequences")
    parser.add_argument("--first", type=int, default=0, help="first seed")
    parser.add_argument("--requests", type=int, default=50, help="requests in a sequence")
    parser.add_argument("--verbose", action="store_true", help="print each request")
    options = parser.parse_args()
    pairs = [[Server(endpoint) for endpoint in pair] for pair in options.pair]
    report, diverged = Report(), 0
    for seed in range(options.first, options.first + options.seeds):
        pair = Pair(pairs[seed % len(pairs)], seed, report, options.verbose)
        try:
            Sequence(pair).run(options.requests)
        except Diverged:
            diverged += 1
    print_report(report)
    print(f"{report.requests.total()} requests, of which {report.successes.total()} succeeded on "
          f"both; {diverged} of {options.seeds} sequences ended early at a difference; "
          f"{len(report.unknown)} kinds of unknown difference")
    return 1 if report.unknown or not report.successes else 0


sys.exit(main())
