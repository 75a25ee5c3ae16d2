"""Sends each request to both servers, and sorts the differences into known and unknown."""

import re
import tomllib
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from server import Response, Server

ABSENT = "(absent)"
ENTRIES = ("Contents", "CommonPrefixes", "Versions", "DeleteMarkers")


@dataclass(frozen=True)
class Each:
    """An argument whose value depends on the server, such as a version id."""

    nacre: Any
    minio: Any

    @property
    def complete(self) -> bool:
        return bool(self.nacre and self.minio)


@dataclass(frozen=True)
class Difference:
    operation: str
    field: str
    nacre: str
    minio: str
    request: str


@dataclass(frozen=True)
class Known:
    """An entry of known.toml, which describes the fields."""

    name: str
    aws: str
    operation: str
    field: str
    nacre: str
    minio: str
    request: str = ""
    diverges: bool = False

    def matches(self, found: Difference) -> bool:
        whole = (re.fullmatch(getattr(self, part), getattr(found, part), re.DOTALL)
                 for part in ("operation", "field", "nacre", "minio"))
        return all(whole) and bool(re.search(self.request, found.request))


class Diverged(Exception):
    """The servers no longer hold the same data, so the sequence ends."""


class Report:
    def __init__(self) -> None:
        entries = tomllib.loads(Path(__file__).with_name("known.toml").read_text())
        self.known = [Known(name, **entry) for name, entry in entries.items()]
        self.matched: Counter[str] = Counter()
        self.unknown: dict[tuple[str, ...], list[tuple[str, Difference]]] = {}
        self.requests: Counter[str] = Counter()
        self.successes: Counter[str] = Counter()

    def add(self, where: str, found: Difference) -> Known | None:
        known = next((entry for entry in self.known if entry.matches(found)), None)
        if known:
            self.matched[known.name] += 1
        else:
            values = [value if found.field == "outcome" or value == ABSENT else ""
                      for value in (found.nacre, found.minio)]
            kind = (found.operation, found.field, *values)
            self.unknown.setdefault(kind, []).append((where, found))
        return known


def resolve(value: Any, side: str) -> Any:
    if isinstance(value, Each):
        return getattr(value, side)
    if isinstance(value, dict):
        return {name: resolve(item, side) for name, item in value.items()}
    if isinstance(value, list):
        return [resolve(item, side) for item in value]
    return value


def describe(arguments: dict[str, Any]) -> str:
    return " ".join(
        f"{name}=<{len(value)} bytes>" if isinstance(value, bytes) else f"{name}={value!r}"
        for name, value in arguments.items() if name != "Bucket")


class Pair:
    """One sequence of requests, on one bucket of each server."""

    def __init__(self, servers: list[Server], seed: int, report: Report, verbose: bool) -> None:
        self.nacre, self.minio = servers
        self.seed, self.report, self.verbose = seed, report, verbose
        self.bucket = f"seed-{seed}"
        self.versioning = "Off"
        self.locking = False
        self.copies: set[str] = set()
        self.ids: dict[str, str] = {}
        self.count = 0
        for server in servers:
            server.etags.clear()

    def same(self, nacre: str, minio: str) -> bool:
        """Two ids correspond from the first time that they appear in the same field."""
        if nacre.startswith("<id ") and minio.startswith("<id ") and minio not in self.ids.values():
            self.ids.setdefault(nacre, minio)
        return self.ids.get(nacre, nacre) == minio

    def differing(self, nacre: Response, minio: Response) -> list[tuple[str, str, str]]:
        if nacre.outcome != minio.outcome:
            return [("outcome", nacre.outcome, minio.outcome)]
        pairs = ((name, nacre.fields.get(name, ABSENT), minio.fields.get(name, ABSENT))
                 for name in sorted(nacre.fields | minio.fields))
        return [(re.sub(r"\[\d+\]", "", name), left, right)
                for name, left, right in pairs if not self.same(left, right)]

    def circumstances(self, key: str | None, nacre: Response) -> str:
        """Words that let an entry of known.toml match narrowly."""
        words = {"locking": self.locking, "copied": key in self.copies,
                 "empty": nacre.fields.get("content-length") == "0", "failed": not nacre.succeeded}
        return " ".join([f"versioning={self.versioning}", *filter(words.get, words)])

    def expect_empty_page(self, operation: str, arguments: dict[str, Any]) -> None:
        """MinIO announces a page that Nacre does not. That is harmless only if it is empty."""
        arguments = {"Bucket": self.bucket, **resolve(arguments, "minio")}
        page = self.minio.send(self.count, operation, arguments).parsed
        if entries := [page[name] for name in ENTRIES if name in page]:
            self.report.add(self.where(), Difference(operation, "next page", ABSENT, repr(entries),
                                                     describe(arguments)))

    def where(self) -> str:
        return f"seed {self.seed}, request {self.count}"

    def call(self, operation: str, **arguments: Any) -> dict[str, Each]:
        """Returns the members of the responses, or nothing unless both succeeded."""
        self.count += 1
        arguments.setdefault("Bucket", self.bucket)
        nacre = self.nacre.send(self.count, operation, resolve(arguments, "nacre"))
        minio = self.minio.send(self.count, operation, resolve(arguments, "minio"))
        request = (f"{describe(resolve(arguments, 'nacre'))} "
                   f"| {self.circumstances(arguments.get('Key'), nacre)}")
        if self.verbose:
            print(f"{self.seed}.{self.count} {operation} {request}: "
                  f"{nacre.outcome} | {minio.outcome}")
        entries = [self.report.add(self.where(), Difference(operation, *difference, request))
                   for difference in self.differing(nacre, minio)]
        self.report.requests[operation] += 1
        writes = not operation.startswith(("get_", "head_", "list_"))
        if (writes and nacre.succeeded != minio.succeeded
                or any(entry and entry.diverges for entry in entries)):
            raise Diverged
        if not (nacre.succeeded and minio.succeeded):
            return {}
        self.report.successes[operation] += 1
        return {name: Each(nacre.parsed.get(name), minio.parsed.get(name))
                for name in nacre.parsed | minio.parsed}
