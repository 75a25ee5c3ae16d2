"""Chooses the requests of one seed. Each seed uses a few families, so that they interact often."""

import base64
import hashlib
import zlib
from datetime import datetime, timezone
from random import Random
from typing import Any

from compare import Each, Pair

Arguments = dict[str, Any]

# No key is a directory of another, and none has an empty or dotted segment: MinIO stores files.
KEYS = ["a", "b", "dir/a", "dir/b", "dir/sub/c", "dir-x", "z"]
ODD_KEYS = ["with space", "plus+&=", "100%25", "dir/ünï 日本語", "q?#", "<x>'\"", "~*(;,:@$)"]
MISSING_BUCKET = "no-such-bucket"
PAST = datetime(2001, 1, 1, tzinfo=timezone.utc)
FUTURE = [datetime(year, 1, 1, tzinfo=timezone.utc) for year in (2098, 2099)]
PART_BYTES_MIN = 5 << 20
CUSTOMER_KEYS = [{"SSECustomerAlgorithm": "AES256", "SSECustomerKey": letter * 32}
                 for letter in "kl"]
HEADERS: list[Arguments] = [
    {"ContentType": "text/plain; charset=utf-8"}, {"ContentType": "odd"},
    {"CacheControl": "max-age=60, public"}, {"ContentEncoding": "gzip"},
    {"ContentDisposition": 'attachment; filename="a b.txt"'}, {"ContentLanguage": "en, de"},
    {"Expires": FUTURE[0]}, {"Metadata": {"Mixed-Case": "Value", "under_score": "a  b, c"}},
    {"Metadata": {"markup": "<a href='x'>&amp;"}}, {"StorageClass": "REDUCED_REDUNDANCY"},
]
RANGES = ["bytes=0-0", "bytes=1-", "bytes=-3", "bytes=10-99999999", "bytes=65530-65545",
          "bytes=99999999-", "bytes=5-2", "bytes=-0", "lines=1-2", "bytes=0-1,4-5"]
RULES: list[Arguments] = [
    {"Filter": {"Prefix": "unused/"}, "Expiration": {"Days": 30}},
    {"Filter": {"Prefix": "dir/"}, "Expiration": {"Date": FUTURE[0]}},
    {"Filter": {"Tag": {"Key": "k", "Value": "unused"}}, "Expiration": {"Days": 1}},
    {"Filter": {"And": {"Prefix": "unused/", "ObjectSizeGreaterThan": 5}},
     "Expiration": {"Days": 2}},
    {"Filter": {"Prefix": "unused/"}, "Expiration": {"ExpiredObjectDeleteMarker": True}},
    {"Filter": {"Prefix": "unused/"},
     "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 2}},
]
BAD_RULES: list[Arguments] = [
    {"Filter": {}, "Expiration": {"Days": 0}}, {"Filter": {}},
    {"Filter": {}, "Expiration": {"Days": 1}, "Status": "enabled"},
]


def digest(algorithm: str, body: bytes) -> str:
    raw = (zlib.crc32(body).to_bytes(4, "big") if algorithm == "CRC32"
           else hashlib.new(algorithm, body).digest())
    return base64.b64encode(raw).decode()


class Sequence:
    def __init__(self, pair: Pair) -> None:
        self.pair, self.call = pair, pair.call
        self.random = Random(pair.seed)
        self.pick = self.random.choice
        families = {
            "conditions": [], "ranges": [], "checksums": [], "headers": [], "odd keys": [],
            "buckets": [self.buckets], "copies": [self.copy] * 2, "multipart": [self.multipart],
            "versions": [self.versioning, self.list_versions, self.list_versions],
            "tags": [self.tags] * 2, "locks": [self.locks] * 3, "lifecycle": [self.lifecycle],
            "encryption": [self.default_encryption], "customer keys": [],
            "lists": [self.list_objects] * 3,
        }
        self.families = self.random.sample(sorted(families), 4)
        self.actions = [self.put] * 3 + [self.read] * 3 + [self.delete, self.list_objects]
        self.actions += [action for name in self.families for action in families[name]]
        self.keys = self.random.sample(ODD_KEYS if "odd keys" in self.families else KEYS, 4)
        self.versions: list[Arguments] = []
        self.has_markers = False
        self.secure = pair.nacre.endpoint.startswith("https:")
        self.etags: dict[str, Each] = {}
        self.customer_keys: dict[str, Arguments] = {}

    def run(self, requests: int) -> None:
        if "locks" in self.families and self.chance(0.9):
            self.call("create_bucket", ObjectLockEnabledForBucket=True)
            self.pair.versioning, self.pair.locking = "Enabled", True
        else:
            self.call("create_bucket")
        if "versions" in self.families and self.chance(0.7):
            self.versioning("Enabled")
        for _ in range(3):
            self.put()
        while self.pair.count < requests:
            self.pick(self.actions)()
        self.call("list_object_versions")
        for key in self.keys:
            self.call("get_object", Key=key, **self.customer_keys.get(key, {}))
        self.call("delete_bucket")

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def uses(self, family: str, probability: float = 0.5) -> bool:
        return family in self.families and self.chance(probability)

    def some(self, **choices: list[Any]) -> Arguments:
        return {name: self.pick(values) for name, values in choices.items() if self.chance(0.4)}

    def target(self) -> Arguments:
        """A key, or a version or delete marker that exists or has existed."""
        if self.versions and self.chance(0.4):
            return dict(self.pick(self.versions))
        return {"Key": self.pick(self.keys)}

    def etag(self, key: str) -> Each | str:
        return self.pick([self.etags.get(key, '"0"'), f'"{"f" * 32}"'])

    def written(self, key: str, result: dict[str, Each], options: Arguments) -> None:
        if not result:
            return
        if "VersionId" in result and result["VersionId"].complete:
            self.versions.append({"Key": key, "VersionId": result["VersionId"]})
        self.etags.pop(key, None)
        if "ETag" in result:
            self.etags[key] = result["ETag"]
        self.customer_keys[key] = {name: value for name, value in options.items()
                                   if name.startswith("SSECustomer")}

    def object_options(self) -> Arguments:
        options: Arguments = {}
        while self.uses("headers", 0.6):
            options |= self.pick(HEADERS)
        if self.uses("tags"):
            options["Tagging"] = self.pick(["k=v", "b=2&a=1", "k%20y=v%2Fw", "empty="])
        if self.uses("locks", 0.3):
            options |= self.pick([
                {"ObjectLockLegalHoldStatus": "ON"},
                {"ObjectLockMode": self.pick(["GOVERNANCE", "COMPLIANCE"]),
                 "ObjectLockRetainUntilDate": self.pick(FUTURE)}])
        if self.uses("customer keys", 0.5 if self.secure else 0.05):
            options |= self.pick(CUSTOMER_KEYS)
        elif self.uses("encryption"):
            options["ServerSideEncryption"] = "AES256"
        return options

    def write_condition(self, key: str) -> Arguments:
        if not self.uses("conditions", 0.4):
            return {}
        return {"IfMatch": self.etag(key)} if key in self.etags and self.chance(0.5) else {
            "IfNoneMatch": "*"}

    def read_conditions(self, key: str, prefix: str = "") -> Arguments:
        conditions: Arguments = {}
        while self.uses("conditions", 0.5) and len(conditions) < 2:
            name, value = self.pick([
                ("IfMatch", self.etag(key)), ("IfNoneMatch", self.etag(key)),
                ("IfModifiedSince", PAST), ("IfUnmodifiedSince", self.pick([PAST, FUTURE[0]]))])
            conditions[prefix + name] = value
        return conditions

    def put(self) -> None:
        key, options = self.pick(self.keys), self.object_options()
        # A body under a customer's key is unique, because its ETag gets an alias.
        sizes = [20, 1000, 70_000, 300_000] + ([] if "SSECustomerKey" in options else [0, 1])
        body = self.random.randbytes(self.pick(sizes))
        if self.uses("checksums", 0.8):
            algorithm = self.pick(["CRC32", "SHA1", "SHA256", "MD5"])
            value = digest(algorithm, body if self.chance(0.7) else b"other")
            if algorithm == "MD5":
                options["ContentMD5"] = value
            else:
                options |= self.pick([{"ChecksumAlgorithm": algorithm},
                                      {f"Checksum{algorithm}": value}])
        result = self.call("put_object", Key=key, Body=body, **options, **self.write_condition(key))
        self.written(key, result, options)

    def read(self) -> None:
        target = self.target()
        key = target["Key"]
        target |= self.customer_keys.get(key, {})
        if self.uses("customer keys", 0.2):
            target = {"Key": key, **self.pick([{}, *CUSTOMER_KEYS])}
        if self.uses("checksums", 0.2):
            self.call("get_object_attributes", **target,
                      ObjectAttributes=["ETag", "Checksum", "ObjectSize", "StorageClass"])
            return
        if self.uses("ranges", 0.8):
            target["Range"] = self.pick(RANGES)
        else:
            target |= self.read_conditions(key)
        if self.uses("headers", 0.2):
            target |= {"ResponseContentType": "x/y", "ResponseCacheControl": "no-store"}
        if self.uses("checksums"):
            target["ChecksumMode"] = "ENABLED"
        self.call(self.pick(["get_object", "get_object", "head_object"]), **target)

    def delete(self) -> None:
        options = {"BypassGovernanceRetention": True} if self.uses("locks", 0.3) else {}
        targets = [self.target() for _ in range(3)]
        if self.pair.versioning != "Off":
            self.has_markers = True
            # Only Nacre, like AWS, puts a marker on a missing key, which ends the sequence.
            targets = [each for each in targets if "VersionId" in each or each["Key"] in self.etags
                       or self.chance(0.05)]
        if not targets:
            return
        target = targets[0]
        if self.chance(0.7):
            result = self.call("delete_object", **target, **options)
            if "VersionId" not in target:
                self.written(target["Key"], result, {})
            return
        objects = {each["Key"]: each for each in targets}
        for key in objects:
            self.etags.pop(key, None)
        self.call("delete_objects", **options,
                  Delete={"Objects": list(objects.values()), "Quiet": self.chance(0.2)})

    def copy(self) -> None:
        source, key, options = self.target(), self.pick(self.keys), self.object_options()
        if any(name in options for headers in HEADERS for name in headers):
            options["MetadataDirective"] = self.pick(["REPLACE", "REPLACE", "COPY"])
        if "Tagging" in options:
            options["TaggingDirective"] = "REPLACE"
        for name, value in self.customer_keys.get(source["Key"], {}).items():
            options[f"CopySource{name}"] = value
        result = self.call("copy_object", Key=key, **options,
                           CopySource={"Bucket": self.pair.bucket, **source},
                           **self.read_conditions(source["Key"], "CopySource"))
        if result:
            self.pair.copies.add(key)
        self.written(key, result, options)

    def multipart(self) -> None:
        key, options = self.pick(self.keys), self.object_options()
        algorithm = self.pick(["CRC32", "SHA256"])
        created = self.call("create_multipart_upload", Key=key, ChecksumAlgorithm=algorithm,
                            **options)
        if not created:
            return
        upload = {"Key": key, "UploadId": created["UploadId"]}
        secret = {name: value for name, value in options.items() if name.startswith("SSECustomer")}
        parts = []
        for number in self.pick([[1], [1, 2], [2, 7]]):
            size = PART_BYTES_MIN if not parts and self.chance(0.7) else 1000
            part = self.call("upload_part", **upload, **secret, PartNumber=number,
                             Body=self.random.randbytes(size), ChecksumAlgorithm=algorithm)
            members = {name: part[name] for name in ("ETag", f"Checksum{algorithm}")
                       if name in part and part[name].complete}
            parts.append({"PartNumber": number, **members})
        if self.chance(0.5):
            # MinIO crashes on a marker that no part follows.
            marker = parts[0]["PartNumber"] if len(parts) > 1 else 0
            self.call("list_parts", **upload, **self.some(MaxParts=[1], PartNumberMarker=[marker]))
            # MinIO lists uploads only by their whole key.
            self.call("list_multipart_uploads", Prefix=key)
        chosen = self.pick([parts] * 5 + [parts[::-1], parts[-1:], [{**parts[0], "ETag": '"0"'}]])
        result = self.chance(0.85) and self.call(
            "complete_multipart_upload", **upload, **secret, MultipartUpload={"Parts": chosen},
            **self.write_condition(key))
        if result:
            self.written(key, result, options)
            # What a part number means after gaps in the numbering is not documented.
            from_one = chosen[0]["PartNumber"] == 1
            self.call("get_object", Key=key, **secret,
                      **(self.some(PartNumber=[1, 3]) if from_one else {}))
        else:
            self.call("abort_multipart_upload", **upload)
        self.call("list_parts", **upload)
        if self.chance(0.5):
            self.copy_part()

    def copy_part(self) -> None:
        key, source = self.pick(self.keys), self.target()
        created = self.call("create_multipart_upload", Key=key)
        upload = {"Key": key, "UploadId": created["UploadId"]}
        self.call("upload_part_copy", **upload, PartNumber=1,
                  CopySource={"Bucket": self.pair.bucket, **source},
                  **self.some(CopySourceRange=["bytes=0-9", "bytes=3-"]))
        self.call("abort_multipart_upload", **upload)

    def list_options(self) -> Arguments:
        return self.some(Prefix=["dir", "dir/", "dir/s", "none", self.keys[0]],
                         Delimiter=["/", "/", "-"], MaxKeys=[1, 2, 3])

    def pages(self, operation: str, options: Arguments, **markers: str) -> None:
        """`markers` maps each argument to the member of the previous page that supplies it."""
        for _ in range(10):
            page = self.call(operation, **options)
            following = {name: page[member] for name, member in markers.items() if member in page}
            options = {name: value for name, value in options.items() if name not in markers}
            options |= {name: each for name, each in following.items() if each.minio}
            if following and page["IsTruncated"] == Each(False, True):
                self.pair.expect_empty_page(operation, options)
            elif following and page["IsTruncated"] == Each(True, True):
                # Where only MinIO names the next page, Nacre continues after the last key.
                options |= {name: Each(page["Contents"].nacre[-1]["Key"], each.minio)
                            for name, each in following.items()
                            if name == "Marker" and not each.nacre and "Contents" in page}
                continue
            return

    def list_objects(self) -> None:
        options = self.list_options()
        if self.has_markers:
            # MinIO lists a common prefix even if all its keys are deleted. AWS does not.
            options.pop("Delimiter", None)
        start = self.pick(self.keys)
        starts = start.startswith(options.get("Prefix", "")) and self.chance(0.3)
        if self.chance(0.6):
            options |= self.some(FetchOwner=[True]) | ({"StartAfter": start} if starts else {})
            self.pages("list_objects_v2", options, ContinuationToken="NextContinuationToken")
        else:
            self.pages("list_objects", options | ({"Marker": start} if starts else {}),
                       Marker="NextMarker")

    def list_versions(self) -> None:
        self.pages("list_object_versions", self.list_options(),
                   KeyMarker="NextKeyMarker", VersionIdMarker="NextVersionIdMarker")

    def versioning(self, status: str = "") -> None:
        status = status or self.pick(["Enabled", "Enabled", "Suspended"])
        if self.call("put_bucket_versioning", VersioningConfiguration={"Status": status}):
            self.pair.versioning = status
        self.call("get_bucket_versioning")

    def tags(self) -> None:
        pairs = self.pick([[("k", "v")], [("b", ""), ("a b", "c+d/=")], [("k", "1"), ("k", "2")],
                           [("long" * 33, "v")]])
        tagging = {"TagSet": [{"Key": name, "Value": value} for name, value in pairs]}
        kind, target = self.pick([("object", self.target())] * 3 + [("bucket", {})])
        if self.chance(0.6):
            self.call(f"put_{kind}_tagging", **target, Tagging=tagging)
        elif self.chance(0.5):
            self.call(f"delete_{kind}_tagging", **target)
        self.call(f"get_{kind}_tagging", **target)

    def locks(self) -> None:
        target, kind = self.target(), self.pick(["retention", "retention", "legal_hold", "default"])
        if kind == "default":
            self.call("get_object_lock_configuration")
            return
        if kind == "legal_hold":
            options = {"LegalHold": {"Status": self.pick(["ON", "OFF"])}}
        else:
            options = {"Retention": {"Mode": self.pick(["GOVERNANCE", "COMPLIANCE"]),
                                     "RetainUntilDate": self.pick([*FUTURE, *FUTURE, PAST])},
                       **self.some(BypassGovernanceRetention=[True])}
        if self.chance(0.7):
            self.call(f"put_object_{kind}", **target, **options)
        self.call(f"get_object_{kind}", **target)

    def lifecycle(self) -> None:
        rules = self.random.sample(RULES, 2) if self.chance(0.8) else [self.pick(BAD_RULES)]
        rules = [{"ID": f"rule {index}", "Status": self.pick(["Enabled", "Disabled"]), **rule}
                 for index, rule in enumerate(rules)]
        if self.chance(0.7):
            self.call("put_bucket_lifecycle_configuration", LifecycleConfiguration={"Rules": rules})
        elif self.chance(0.5):
            self.call("delete_bucket_lifecycle")
        self.call("get_bucket_lifecycle_configuration")

    def default_encryption(self) -> None:
        default = {"SSEAlgorithm": self.pick(["AES256", "AES256", "AES256", "ROT13"])}
        if self.chance(0.6):
            self.call("put_bucket_encryption", ServerSideEncryptionConfiguration={
                "Rules": [{"ApplyServerSideEncryptionByDefault": default}]})
        elif self.chance(0.5):
            self.call("delete_bucket_encryption")
        self.call("get_bucket_encryption")

    def buckets(self) -> None:
        other = f"{self.pair.bucket}-other"
        if self.chance(0.3):
            for operation in ("create_bucket", "head_bucket", "delete_bucket", "delete_bucket"):
                self.call(operation, Bucket=other)
        elif self.chance(0.3):
            self.call("create_bucket", Bucket=self.pick(["ab", "Upper", "a..b", "192.168.0.1"]))
        else:
            self.call(self.pick(["head_bucket", "get_bucket_location", "get_bucket_versioning",
                                 "get_bucket_policy", "get_bucket_cors", "list_objects_v2"]),
                      **self.some(Bucket=[MISSING_BUCKET]))
