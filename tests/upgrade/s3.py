#!/usr/bin/python3
"""S3 data for the upgrade tests: `fill` stores it, `check` reads it, `load` writes and reads.
`too-early` and `encrypt` use the features of level 2 before and after `nacre upgrade finish`."""
import sys
import time
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

action, endpoint, key, secret = sys.argv[1:]
s3 = boto3.client(
    "s3", endpoint_url=endpoint, aws_access_key_id=key, aws_secret_access_key=secret,
    region_name="us-east-1", config=Config(retries={"total_max_attempts": 1}))
PART = bytes(range(256)) * (5 << 12)
TAGS = [{"Key": "team", "Value": "a"}]
RULES = {"Rules": [{"Status": "Enabled", "Prefix": "old/", "Expiration": {"Days": 1}}]}
DEFAULT = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
OF_LEVEL_2 = {
    "put_object": {"Key": "secret", "Body": PART, "ServerSideEncryption": "AES256"},
    "create_multipart_upload": {"Key": "secret", "ServerSideEncryption": "aws:kms"},
    "put_bucket_encryption": {"ServerSideEncryptionConfiguration": DEFAULT},
    "put_bucket_lifecycle_configuration": {"LifecycleConfiguration": RULES},
}


def get(name, **more):
    return s3.get_object(Bucket="kept", Key=name, **more)["Body"].read()


def begin(name):
    upload = {"Bucket": "kept", "Key": name}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    s3.upload_part(PartNumber=1, Body=PART, **upload)
    return upload


def complete(upload):
    s3.upload_part(PartNumber=2, Body=b"end", **upload)
    parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]}
             for part in s3.list_parts(**upload)["Parts"]]
    s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **upload)


if action == "fill":
    s3.create_bucket(Bucket="kept")
    s3.put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})
    for body in (b"one", b"two"):
        s3.put_object(Bucket="kept", Key="versions", Body=body)
    s3.delete_object(Bucket="kept", Key="versions")
    s3.put_object(Bucket="kept", Key="d/ü", Body=b"small", Metadata={"a": "b"}, Tagging="team=a")
    complete(begin("parts"))
    s3.copy_object(Bucket="kept", Key="copy", CopySource="kept/parts")
    begin("open")
elif action == "check":
    listed = s3.list_object_versions(Bucket="kept", Prefix="versions")
    bodies = [get("versions", VersionId=one["VersionId"]) for one in listed["Versions"]]
    assert (bodies, len(listed["DeleteMarkers"])) == ([b"two", b"one"], 1), listed
    assert get("d/ü") == b"small"
    assert s3.head_object(Bucket="kept", Key="d/ü")["Metadata"] == {"a": "b"}
    assert s3.get_object_tagging(Bucket="kept", Key="d/ü")["TagSet"] == TAGS
    (found,) = s3.list_multipart_uploads(Bucket="kept")["Uploads"]
    complete({"Bucket": "kept", "Key": "open", "UploadId": found["UploadId"]})
    for name in ("parts", "copy", "open"):
        assert get(name) == PART + b"end", name
    s3.delete_object(Bucket="kept", Key="open")
    begin("open")
elif action == "too-early":
    for call, arguments in OF_LEVEL_2.items():
        try:
            getattr(s3, call)(Bucket="kept", **arguments)
            sys.exit(f"{call} succeeded")
        except ClientError as error:
            assert "NotImplemented" in str(error) and "upgrade finish" in str(error), error
elif action == "encrypt":
    (found,) = s3.list_multipart_uploads(Bucket="kept")["Uploads"]
    for call, arguments in OF_LEVEL_2.items():
        getattr(s3, call)(Bucket="kept", **arguments)
    complete({"Bucket": "kept", "Key": "open", "UploadId": found["UploadId"]})
    copied = s3.copy_object(Bucket="kept", Key="encrypted", CopySource="kept/parts")
    assert copied["ServerSideEncryption"] == "AES256", copied
    assert get("secret") == PART
    for name in ("parts", "open", "encrypted"):
        assert get(name) == PART + b"end", name
else:
    s3.create_bucket(Bucket="load")
    count = longest = 0
    Path("started").touch()
    while not Path("stop").exists():
        count += 1
        began = time.monotonic()
        s3.put_object(Bucket="load", Key=str(count), Body=str(count) * 1000)
        stored = time.monotonic()
        earlier = str(count // 2 + 1) if count > 1 else "1"
        body = s3.get_object(Bucket="load", Key=earlier)["Body"].read()
        assert body == earlier.encode() * 1000, earlier
        longest = max(longest, stored - began, time.monotonic() - stored)
    assert count > 0
    Path("longest").write_text(str(longest))
