"""boto3 with its default settings. See tests/s3/clients."""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import boto3
import urllib3
from botocore.exceptions import ClientError

from steps import BUCKET, ENDPOINT, FILES, LARGE, NAMES, SMALL, run

SERVER = os.environ["SERVER"]
s3 = boto3.client("s3")
browser = urllib3.PoolManager()


def get(key: str, **options: Any) -> bytes:
    return s3.get_object(Bucket=BUCKET, Key=key, **options)["Body"].read()


def refusal(call: Callable[..., Any], **arguments: Any) -> int:
    try:
        call(Bucket=BUCKET, **arguments)
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]
    raise AssertionError("the request succeeded")


def create_bucket() -> None:
    s3.create_bucket(Bucket=BUCKET)


def files() -> None:
    for name in ("small", "empty", "large"):
        s3.upload_file(FILES / name, BUCKET, name)
        s3.download_file(BUCKET, name, name)
        assert Path(name).read_bytes() == (FILES / name).read_bytes(), name
    assert s3.head_object(Bucket=BUCKET, Key="large")["ETag"].endswith('-3"')


def large_put() -> None:
    with open(FILES / "large", "rb") as file:
        s3.put_object(Bucket=BUCKET, Key="whole", Body=file)
    assert get("whole") == LARGE


def stream_of_unknown_length() -> None:
    with subprocess.Popen(["cat", FILES / "large"], stdout=subprocess.PIPE) as cat:
        s3.upload_fileobj(cat.stdout, BUCKET, "stream")
    assert get("stream") == LARGE


def odd_names() -> None:
    # A proxy must not normalize these paths. MinIO refuses them.
    paths = ["a//b", "a/../b", "./c", "d/."] if SERVER == "nacre" else []
    keys = sorted(f"odd/{name}" for name in NAMES + paths)
    for key in keys:
        s3.put_object(Bucket=BUCKET, Key=key, Body=key.encode())
        s3.copy_object(Bucket=BUCKET, Key="copy", CopySource={"Bucket": BUCKET, "Key": key})
        assert get(key) == get("copy") == key.encode(), key
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix="odd/", MaxKeys=3)
    assert list(pages.search("Contents[].Key")) == keys
    s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys]})
    assert s3.list_objects_v2(Bucket=BUCKET, Prefix="odd/")["KeyCount"] == 0


def metadata() -> None:
    stored = {"Metadata": {"under_score": "1", "with.dot": "two  spaces", "long": "x" * 1800},
              "ContentType": "text/html", "CacheControl": "max-age=60"}
    s3.put_object(Bucket=BUCKET, Key="described", Body=SMALL, **stored)
    head = s3.head_object(Bucket=BUCKET, Key="described")
    assert {name: head[name] for name in stored} == stored


def multipart_copy_and_ranges() -> None:
    s3.copy({"Bucket": BUCKET, "Key": "large"}, BUCKET, "large copy")
    assert get("large copy") == LARGE
    assert get("large copy", Range="bytes=8388600-8388619") == LARGE[8388600:8388620]
    assert get("large copy", Range="bytes=-7") == LARGE[-7:]


def presigned_links() -> None:
    target = {"Bucket": BUCKET, "Key": "linked name"}
    put = browser.request("PUT", s3.generate_presigned_url("put_object", target), body=SMALL)
    assert put.status == 200, put.data
    assert browser.request("GET", s3.generate_presigned_url("get_object", target)).data == SMALL


def presigned_form() -> None:
    form = s3.generate_presigned_post(BUCKET, "form")
    post = browser.request("POST", form["url"], fields={**form["fields"], "file": ("f", SMALL)})
    assert post.status == 204, post.data
    assert get("form") == SMALL


def server_side_encryption() -> None:
    s3.upload_file(FILES / "large", BUCKET, "sse", {"ServerSideEncryption": "AES256"})
    assert s3.head_object(Bucket=BUCKET, Key="sse")["ServerSideEncryption"] == "AES256"
    assert get("sse") == LARGE


def customer_key_needs_tls() -> None:
    key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": os.urandom(32)}
    # MinIO does not count TLS that ends at a proxy.
    if ENDPOINT.startswith("https:") and (SERVER, os.environ["WAY"]) != ("minio", "nginx"):
        s3.put_object(Bucket=BUCKET, Key="sse-c", Body=SMALL, **key)
        assert get("sse-c", **key) == SMALL
        assert refusal(s3.get_object, Key="sse-c") == 400
    else:
        assert refusal(s3.put_object, Key="sse-c", Body=SMALL, **key) == 400


def temporary_credentials() -> None:
    reader = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    issued = boto3.client("sts").assume_role(
        RoleArn="arn:aws:iam::000000000000:role/any", RoleSessionName="test",
        Policy=json.dumps({"Version": "2012-10-17", "Statement": [reader]}))["Credentials"]
    limited = boto3.client(
        "s3", aws_access_key_id=issued["AccessKeyId"],
        aws_secret_access_key=issued["SecretAccessKey"], aws_session_token=issued["SessionToken"])
    assert limited.get_object(Bucket=BUCKET, Key="small")["Body"].read() == SMALL
    assert refusal(limited.delete_object, Key="small") == 403


def versions() -> None:
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    first = s3.put_object(Bucket=BUCKET, Key="versioned", Body=SMALL)["VersionId"]
    s3.put_object(Bucket=BUCKET, Key="versioned", Body=b"second")
    marker = s3.delete_object(Bucket=BUCKET, Key="versioned")["VersionId"]
    assert refusal(s3.get_object, Key="versioned") == 404
    assert get("versioned", VersionId=first) == SMALL
    s3.delete_object(Bucket=BUCKET, Key="versioned", VersionId=marker)
    assert get("versioned") == b"second"


def remove_bucket() -> None:
    bucket = boto3.resource("s3").Bucket(BUCKET)
    bucket.object_versions.delete()
    bucket.delete()


run(create_bucket, files, large_put, stream_of_unknown_length, odd_names, metadata,
    multipart_copy_and_ranges, presigned_links, presigned_form, server_side_encryption,
    customer_key_needs_tls, temporary_credentials, versions, remove_bucket)
