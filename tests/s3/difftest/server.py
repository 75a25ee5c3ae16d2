"""Sends a request to one server, and reduces the response to fields that can be compared."""

import hashlib
import re
from collections import Counter
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote_plus
from xml.etree import ElementTree

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, EndpointConnectionError

# These describe the server, the connection or the single request.
UNCOMPARED_HEADERS = re.compile(
    "date|server|connection|keep-alive|transfer-encoding|vary|strict-transport-security|"
    "x-amz-request-id|x-amz-id-2|x-content-type-options|x-xss-protection|x-ratelimit-.*|"
    "x-accel-buffering")
ERROR_HEADERS = ("x-amz-delete-marker", "x-amz-version-id")
OBJECT_READS = ("get_object", "head_object")
PART_WRITES = ("upload_part", "upload_part_copy", "complete_multipart_upload")
ID = re.compile(r"(?i).*(version-?id|uploadid)(marker)?")
TIME_FIELD = re.compile("last-modified|LastModified|Initiated|CreationDate")
TIME = re.compile(r"\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT|\d{4}-\d\d-\d\dT[\d:]{8}(\.\d+)?Z")
NAMES = ("Key", "Prefix", "Delimiter", "StartAfter", "Marker", "NextMarker", "KeyMarker",
         "NextKeyMarker")
# MinIO appends the state of its listing to a marker.
MINIO_CURSOR = re.compile(r"\[minio_cache:[^]]*]$")
# The elements whose relative order has a meaning.
ORDERED = ("Version", "DeleteMarker")


@dataclass
class Response:
    """`outcome` is the status and the error code. `parsed` is what boto3 returns, or empty."""

    outcome: str
    fields: dict[str, str]
    parsed: dict[str, Any]

    @property
    def succeeded(self) -> bool:
        return self.outcome.startswith("2")


def flatten(element: ElementTree.Element, path: str, fields: dict[str, str]) -> None:
    """Adds a field such as `/Contents[1]/Key` for each leaf."""
    seen: Counter[str] = Counter()
    for child in element:
        index = f"[{seen[child.tag]}]" if seen[child.tag] else ""
        seen[child.tag] += 1
        if len(child):
            flatten(child, f"{path}/{child.tag}{index}", fields)
        else:
            fields[f"{path}/{child.tag}{index}"] = child.text or ""


def xml_fields(content: bytes) -> dict[str, str]:
    root = ElementTree.fromstring(content)
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
        # S3 defines no order for tags, or for the results of a batch delete.
        if element.tag in ("TagSet", "DeleteResult"):
            element[:] = sorted(element, key=lambda child: child.findtext("{*}Key", ""))
    if root.findtext("EncodingType") == "url":
        for element in root.iter():
            if element.tag in NAMES:
                element.text = MINIO_CURSOR.sub("", unquote_plus(element.text or ""))
    fields = {"root": root.tag}
    if order := [child.tag for child in root if child.tag in ORDERED]:
        fields["order"] = " ".join(order)
    flatten(root, "", fields)
    return fields


class Server:
    def __init__(self, endpoint: str) -> None:
        config = Config(retries={"total_max_attempts": 1}, parameter_validation=False)
        self.client = boto3.client("s3", "us-east-1", endpoint_url=endpoint, config=config)
        self.client.meta.events.register("after-call.s3", self.keep_raw)
        self.endpoint = endpoint
        # ETags that the server chooses freely, each named after the request that first showed it.
        self.etags: dict[str, str] = {}
        self.raw: Any = None

    def keep_raw(self, http_response: Any, **_: Any) -> None:
        self.raw = http_response

    def send(self, number: int, operation: str, arguments: dict[str, Any]) -> Response:
        try:
            parsed = getattr(self.client, operation)(**arguments)
            body = parsed["Body"].read() if "Body" in parsed else None
        except ClientError as error:
            status, code = self.raw.status_code, error.response["Error"].get("Code")
            headers = self.raw.headers
            fields = {name: headers[name] for name in ERROR_HEADERS if name in headers}
            outcome = str(status) if code == str(status) else f"{status} {code}"
            return Response(outcome, self.normalize(fields, None), {})
        except EndpointConnectionError as error:
            raise SystemExit(f"a server is down: {error}") from error
        except BotoCoreError as error:
            return Response(type(error).__name__, {}, {})
        fields = {name.lower(): value for name, value in self.raw.headers.items()
                  if not UNCOMPARED_HEADERS.fullmatch(name.lower())}
        if body is not None:
            fields["body"] = f"{len(body)} bytes, MD5 {hashlib.md5(body).hexdigest()}"
        elif self.raw.content:
            fields |= xml_fields(self.raw.content)
        if operation not in OBJECT_READS:
            for name in ("content-length", "content-type", "accept-ranges"):
                fields.pop(name, None)
        # Only the ETag of an object in one part, without a customer's key, has to be an MD5.
        opaque_etag = ("SSECustomerKey" in arguments and operation not in OBJECT_READS
                       or "ServerSideEncryption" in parsed and operation in PART_WRITES)
        fields = self.normalize(fields, f"<etag {number}>" if opaque_etag else None)
        return Response(str(self.raw.status_code), fields, parsed)

    def normalize(self, fields: dict[str, str], etag_alias: str | None) -> dict[str, str]:
        for name, value in fields.items():
            leaf = name.rpartition("/")[2]
            if leaf.lower() == "etag" and value:
                bare = value.strip('"')
                if etag_alias:
                    self.etags.setdefault(bare, etag_alias)
                fields[name] = value.replace(bare, self.etags.get(bare, bare))
            elif ID.fullmatch(leaf) and value not in ("", "null"):
                fields[name] = f"<id {value}>"
            elif leaf == "Message" and value:
                fields[name] = "<text>"
            elif TIME_FIELD.fullmatch(leaf) and TIME.fullmatch(value):
                fields[name] = "<HTTP date>" if value.endswith("GMT") else "<ISO date>"
            elif leaf.endswith("ContinuationToken") and value:
                fields[name] = "<token>"
            elif leaf == "ID" and ("/Owner/" in name or "/Initiator/" in name) and value:
                fields[name] = "<account>"
            else:
                fields[name] = value.replace(self.endpoint, "<endpoint>")
        return fields
