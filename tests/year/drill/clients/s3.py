"""An application that puts objects into a bucket."""

import json
import socket
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from ..process import TIMEOUT_S
from .client import Client, Console, RequestFailed, end

BUCKET = "year"
PORTS = {"writer": 7481, "reader": 7482}


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def _requests() -> Iterator[None]:
    try:
        yield
    except (BotoCoreError, ClientError) as error:
        raise RequestFailed(str(error)) from error


class S3Client(Client):
    name = "s3"
    manual_row = "S3 gateway"
    # The smaller ones are stored in the bucket's index.
    sizes_bytes = (100, 5000, 70_000)

    def __init__(self, admin: Console) -> None:
        account = json.loads(admin.type("nacre --json s3 user create alice").check())
        super().__init__(admin)
        self._has_bucket = False
        self._api: dict[str, Any] = {
            role: boto3.client(
                "s3", endpoint_url=f"http://127.0.0.1:{port}", region_name="us-east-1",
                aws_access_key_id=account["access_key"],
                aws_secret_access_key=account["secret_key"],
                config=Config(retries={"total_max_attempts": 1}, read_timeout=TIMEOUT_S))
            for role, port in PORTS.items()
        }

    def _open(self, role: str) -> subprocess.Popen[bytes]:
        port = PORTS[role]
        return self.serve(role, lambda: _is_listening(port),
                          "s3", "serve", "--listen", f"127.0.0.1:{port}", "--workers", "1")

    def connect(self) -> None:
        self._gateway = self._open("writer")
        if not self._has_bucket:
            with _requests():
                self._api["writer"].create_bucket(Bucket=BUCKET)
            self._has_bucket = True

    def disconnect(self) -> None:
        end(self._gateway)

    def write(self, key: int, data: bytes) -> None:
        with _requests():
            self._api["writer"].put_object(Bucket=BUCKET, Key=str(key), Body=data)

    def drop(self, key: int) -> None:
        with _requests():
            self._api["writer"].delete_object(Bucket=BUCKET, Key=str(key))

    def read_back(self, keys: Collection[int]) -> dict[int, bytes]:
        gateway, api = self._open("reader"), self._api["reader"]
        with _requests():
            pages = api.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
            listed = {entry["Key"] for page in pages for entry in page.get("Contents", [])}
            found = {key: api.get_object(Bucket=BUCKET, Key=str(key))["Body"].read()
                     for key in keys if str(key) in listed}
        end(gateway)
        return found
