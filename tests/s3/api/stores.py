"""A bucket here and one in another store, for the tests of replication and import."""
import json
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from gateway import MIB, Key, Served, nacre, serve, unique, wait_for

ON = {"Status": "Enabled"}
ODD_KEY = "odd/ü +%2F&<?#="
TOMORROW = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)
KEPT = ("ETag", "Metadata", "ContentType", "CacheControl", "ObjectLockMode", "ServerSideEncryption",
        "ObjectLockRetainUntilDate")


def tags(**pairs: str) -> dict[str, Any]:
    return {"TagSet": [{"Key": key, "Value": value} for key, value in pairs.items()]}


def json_file(value: Any) -> str:
    path = Path(unique("file"))
    path.write_text(json.dumps(value))
    return str(path)


class Side:
    """A bucket, whose methods are those of boto3's client."""

    def __init__(self, gateway: Any, key: Key, bucket: str, pool: str) -> None:
        self.s3, self.key, self.bucket, self.pool = gateway.client(key), key, bucket, pool
        self.endpoint = gateway.endpoint
        self.access = ("--s3-key-file", json_file(key), "--ca-file", "ca.pem")

    def __getattr__(self, call: str) -> Any:
        return lambda **args: getattr(self.s3, call)(Bucket=self.bucket, **args)

    def put(self, key: str, body: bytes = b"x", **args: Any) -> dict[str, str]:
        reply = self.put_object(Key=key, Body=body, **args)
        return {"Key": key, "VersionId": reply.get("VersionId", "null")}

    def get(self, key: str) -> bytes:
        return self.get_object(Key=key)["Body"].read()

    def status(self, version: dict[str, str]) -> str | None:
        return self.head_object(**version).get("ReplicationStatus")

    def fill(self, **encryption: str) -> dict[str, str]:
        """Writes versions of all kinds, and returns one with a lock."""
        self.put("empty", b"")
        self.put(ODD_KEY, Metadata={"a": "b  c"}, ContentType="text/x", CacheControl="no-cache",
                 Tagging="k=v%201&l=")
        self.put("large", os.urandom(MIB + 1), ChecksumAlgorithm="SHA256", **encryption)
        for body in (b"1", b"2", b"3"):
            self.put("history", body, **encryption)
            self.delete_object(Key="history")
        self.put("history", b"4")
        self.put("deleted")
        self.delete_object(Key="deleted")
        begun = self.create_multipart_upload(Key="parts", ChecksumAlgorithm="CRC32", **encryption)
        upload, parts = {"Key": "parts", "UploadId": begun["UploadId"]}, []
        for number, size in ((1, 5 * MIB + 1), (2, 7)):
            part = self.upload_part(
                PartNumber=number, Body=os.urandom(size), ChecksumAlgorithm="CRC32", **upload)
            parts.append({"PartNumber": number, **{n: part[n] for n in ("ETag", "ChecksumCRC32")}})
        self.complete_multipart_upload(MultipartUpload={"Parts": parts}, **upload)
        return self.put("locked", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=TOMORROW)

    def split(self) -> None:
        """Writes 521 objects, the last of them after the index has split."""
        ranges = nacre("s3", "gc")["ranges"]
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda number: self.put(str(number), bytes(16 << 10)), range(520)))
        wait_for("the split", lambda: nacre("s3", "gc")["ranges"] > ranges)
        self.put("in the new range")

    def amend(self, version: dict[str, str], hours: int) -> None:
        self.put_object_tagging(Tagging=tags(hours=str(hours)), **version)
        self.put_object_legal_hold(LegalHold={"Status": "ON" if hours > 0 else "OFF"}, **version)
        retention = {"Mode": "GOVERNANCE", "RetainUntilDate": TOMORROW + timedelta(hours=hours)}
        self.put_object_retention(Retention=retention, BypassGovernanceRetention=True, **version)

    def history(self, *identity: str) -> list[dict[str, Any]]:
        """All that a client can see of each version, with these fields of the listing."""
        listed, found = self.list_object_versions(), []
        for item in listed.get("Versions", []) + listed.get("DeleteMarkers", []):
            item["LastModified"] = item["LastModified"].replace(microsecond=0)
            found.append({name: item[name] for name in ("Key", "IsLatest", *identity)})
            if "Size" in item:
                version = {"Key": item["Key"], "VersionId": item["VersionId"]}
                got = self.get_object(**version)
                pairs = self.get_object_tagging(**version)["TagSet"]
                found[-1].update(
                    {name: got.get(name) for name in KEPT}, body=hash(got["Body"].read()),
                    tags={pair["Key"]: pair["Value"] for pair in pairs},
                    held=got.get("ObjectLockLegalHoldStatus") == "ON")
        return found

    def allow(self, other: "Side") -> None:
        """Adds a destination, whose job runs only when `sync` is called."""
        self.name = unique("to")
        self.job = f"replication/{self.name}"
        nacre("s3", "--pool", self.pool, "replication", "add", self.name, other.endpoint,
              "--user", self.key["user"], "--every", "300d", *other.access)
        wait_for("the first run", lambda: any(
            job["id"] == self.job and job["point_ms"] for job in nacre("job", "ls")))
        nacre("job", "pause", self.job)

    def rules(self, *rules: dict[str, Any]) -> dict[str, Any]:
        usual = {**ON, "Filter": {}, "DeleteMarkerReplication": ON,
                 "Destination": {"Bucket": f"arn:aws:s3:::{self.bucket}"}}
        return {"Role": f"arn:aws:iam:::role/{self.name}", "Rules": [
            {"ID": str(at), "Priority": at, **usual, **rule} for at, rule in enumerate(rules)]}

    def replicate(self, *rules: dict[str, Any]) -> None:
        self.put_bucket_replication(ReplicationConfiguration=self.rules(*rules))

    def sync(self) -> str:
        return nacre("job", "run", self.job)["summary"]

    def command(self, verb: str) -> tuple[str, ...]:
        return ("s3", "--pool", self.pool, "replication", verb, self.bucket)


class TwoStores(Served):
    """Each test has a bucket of the same name on both sides."""
    options = ("--workers", "1", "--allow-sse-c-without-tls")
    maxDiff = None

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.other = cls.enterClassContext(cls.serve_other())

    @classmethod
    def serve_other(cls) -> Any:
        return serve("--pool", "other", "--workers", "1", "--tls")

    def other_key(self) -> Key:
        return nacre("s3", "--pool", "other", "user", "create", unique("other"))

    def setUp(self) -> None:
        super().setUp()
        self.here = Side(self.gateway, self.key, self.bucket, "s3")
        self.there = Side(self.other, self.other_key(), self.bucket, "other")
        self.importing = ("s3", "import", f"{self.other.endpoint}/{self.bucket}",
                          "--user", self.user, *self.there.access)

    def connect(self) -> None:
        self.here.put_bucket_versioning(VersioningConfiguration=ON)
        self.here.put_object_lock_configuration(
            ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
        self.there.create_bucket(ObjectLockEnabledForBucket=True)
        self.here.allow(self.there)

    def assert_same(self, *identity: str) -> None:
        self.assertEqual(self.here.history(*identity), self.there.history(*identity))
