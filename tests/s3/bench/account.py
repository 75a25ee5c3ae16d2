"""Requests that are signed in advance, so that the client adds little to a measured time."""

import json
import math
import time
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import boto3
from botocore.config import Config

HOST = "127.0.0.1"


class Account:
    """An account whose key is in NAME.json, with a new bucket of the same name."""

    def __init__(self, name: str, port: int) -> None:
        key = json.loads(Path(f"{name}.json").read_text())
        self.bucket, self.port = name, port
        self.s3 = boto3.client(
            "s3", "us-east-1", endpoint_url=f"http://{HOST}:{port}",
            aws_access_key_id=key["access_key"], aws_secret_access_key=key["secret_key"],
            config=Config(signature_version="s3v4"))
        self.s3.create_bucket(Bucket=name)

    def sign(self, method: str, key: str) -> str:
        """Returns the path and query of a presigned GET or PUT."""
        link = urlsplit(self.s3.generate_presigned_url(
            f"{method.lower()}_object", {"Bucket": self.bucket, "Key": key}, ExpiresIn=86400))
        return f"{link.path}?{link.query}"

    def connect(self) -> HTTPConnection:
        return HTTPConnection(HOST, self.port, timeout=60)


@dataclass
class Reply:
    status: int
    version: str | None
    body: bytes
    milliseconds: float


def send(connection: HTTPConnection, method: str, target: str, body: bytes | None = None) -> Reply:
    began = time.perf_counter()
    connection.request(method, target, body)
    response = connection.getresponse()
    content = response.read()
    return Reply(response.status, response.getheader("x-amz-version-id"), content,
                 (time.perf_counter() - began) * 1000)


def percentile(samples: list[float], percent: int) -> float:
    """Returns infinity if there are no samples."""
    return sorted(samples)[math.ceil(len(samples) * percent / 100) - 1] if samples else math.inf
