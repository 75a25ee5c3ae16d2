"""Gateways, accounts and clients for the tests that `main.rs` runs on a real cluster."""
import contextlib
import http.client
import json
import os
import re
import ssl
import unittest
import uuid
from functools import partial
from pathlib import Path
from typing import Any, Callable, Iterator

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

import harness

NACRE = os.environ["NACRE_BIN"]
TIMEOUT_S = 180
MIB = 1 << 20
Key = dict[str, str]

attempt = partial(harness.attempt, NACRE, timeout_s=TIMEOUT_S)
wait_for = partial(harness.wait_for, timeout_s=TIMEOUT_S, poll_s=0.2)


def output(*args: str) -> bytes:
    """Runs a `nacre` command that must succeed."""
    done = attempt(*args)
    done.check()
    return done.stdout_bytes


def nacre(*args: str) -> Any:
    return json.loads(output(*args, "--json") or "null")


def fails(*args: str) -> str:
    """Runs a `nacre` command that must fail, and returns its error."""
    done = attempt(*args)
    assert done.status in (1, 2), f"{args}: {done}"
    return done.stderr


def has_health_check(code: str) -> bool:
    done = attempt("health", "--json")
    json.loads(done.stdout)
    return code in done.stdout


def refusal(call: Callable[..., Any], **args: Any) -> str | None:
    """The error code of a request, or None if it succeeds."""
    try:
        call(**args)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def unique(prefix: str) -> str:
    return f"{prefix}-{uuid.uuid4().hex[:8]}"


def new_account() -> Key:
    return nacre("s3", "user", "create", unique("user"))


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class Gateway:
    """A running `nacre s3 serve`. Its clients trust the certificates in the file `trusted`."""

    def __init__(self, endpoint: str, log: Path, trusted: str, pid: int) -> None:
        self.endpoint, self.log, self.trusted, self.pid = endpoint, log, trusted, pid
        self.address = endpoint.split("//")[1]

    def client(self, key: Key, service: str = "s3", **config: Any) -> Any:
        return boto3.client(
            service, endpoint_url=self.endpoint, region_name="us-east-1", verify=self.trusted,
            aws_access_key_id=key["access_key"], aws_secret_access_key=key["secret_key"],
            aws_session_token=key.get("token"),
            config=Config(retries={"total_max_attempts": 1}, read_timeout=TIMEOUT_S, **config))

    def send(self, method: str, url: str, body: bytes | None = None,
             headers: dict[str, str] | None = None) -> tuple[int, bytes]:
        """Sends a request as it is, on a new connection."""
        connection = http.client.HTTPConnection(self.address, timeout=TIMEOUT_S)
        if self.endpoint.startswith("https"):
            context = ssl.create_default_context(cafile=self.trusted)
            connection = http.client.HTTPSConnection(
                self.address, timeout=TIMEOUT_S, context=context)
        with contextlib.closing(connection):
            connection.request(method, url.removeprefix(self.endpoint), body, headers or {})
            reply = connection.getresponse()
            return reply.status, reply.read()

    def post(self, form: dict[str, Any], content: bytes) -> tuple[int, bytes]:
        """Sends a file with a presigned form."""
        boundary = uuid.uuid4().hex.encode()
        fields = [(name, value.encode()) for name, value in form["fields"].items()]
        part = b'--%s\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
        parts = [part % (boundary, name.encode(), value)
                 for name, value in [*fields, ("file", content)]]
        kind = {"Content-Type": f"multipart/form-data; boundary={boundary.decode()}"}
        return self.send("POST", form["url"], b"".join([*parts, b"--%s--\r\n" % boundary]), kind)


@contextlib.contextmanager
def serve(*options: str, listen: str = "127.0.0.1:0", trusted: str = "ca.pem",
          program: str = NACRE) -> Iterator[Gateway]:
    """Runs a gateway, and stops it with SIGTERM."""
    log = Path(unique("gateway") + ".log")
    if not Path("ca.pem").exists():
        Path("ca.pem").write_bytes(output("s3", "ca"))
    process = harness.spawn(log, program, "s3", "serve", "--listen", listen, *options)

    def endpoint() -> re.Match[str] | None:
        assert process.poll() is None, log.read_text()
        return re.search(r" on (https?://[\d.:]+)\s", log.read_text())

    try:
        yield Gateway(wait_for("the gateway", endpoint)[1], log, trusted, process.pid)
        process.terminate()
        assert process.wait(TIMEOUT_S) == 0 and "panicked" not in log.read_text(), log.read_text()
    finally:
        process.kill()
        process.wait()


class Served(unittest.TestCase):
    """Tests that share a gateway. Each has its own account and bucket."""
    options: tuple[str, ...] = ()

    @classmethod
    def setUpClass(cls) -> None:
        cls.gateway = cls.enterClassContext(serve(*cls.options))

    def setUp(self) -> None:
        self.key, self.bucket = new_account(), unique("bucket")
        self.user = self.key["user"]
        self.s3 = self.gateway.client(self.key)
        self.addCleanup(self.s3.close)
        self.ask("create_bucket")

    def ask(self, call: str, **args: Any) -> Any:
        return getattr(self.s3, call)(Bucket=self.bucket, **args)

    def refused(self, code: str, call: str, **args: Any) -> None:
        self.assertEqual(refusal(getattr(self.s3, call), Bucket=self.bucket, **args), code)

    def put(self, key: str, body: bytes = b"x", **args: Any) -> Any:
        return self.ask("put_object", Key=key, Body=body, **args)

    def get(self, key: str, **args: Any) -> bytes:
        return self.ask("get_object", Key=key, **args)["Body"].read()

    def keys(self) -> list[str]:
        return [item["Key"] for item in self.ask("list_objects_v2").get("Contents", [])]

    def begin(self, key: str, **args: Any) -> dict[str, str]:
        begun = self.ask("create_multipart_upload", Key=key, **args)
        return {"Key": key, "UploadId": begun["UploadId"]}

    def complete(self, upload: dict[str, str]) -> Any:
        parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]}
                 for part in self.ask("list_parts", **upload)["Parts"]]
        return self.ask("complete_multipart_upload", MultipartUpload={"Parts": parts}, **upload)
