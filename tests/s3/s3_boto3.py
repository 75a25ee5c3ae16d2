"""What programs do with buckets, under the headings of ceph/s3-tests. `s3.rs` runs it."""
import hashlib
import os
import resource
import socket
import time
import unittest
import urllib.parse
import urllib.request
import uuid

import boto3
import botocore

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
ADDRESS = ("127.0.0.1", urllib.parse.urlsplit(ENDPOINT).port)
CONFIG = botocore.config.Config(signature_version="s3v4", retries={"total_max_attempts": 1})


class Bucket(unittest.TestCase):
    def setUp(self):
        self.s3 = boto3.client("s3", endpoint_url=ENDPOINT, config=CONFIG)
        self.s3.meta.events.register("before-call.s3", self.add_headers)
        self.bucket = uuid.uuid4().hex
        self.ask("create_bucket")

    def add_headers(self, params, **_):
        params["headers"].update(self.headers)

    def ask(self, call, headers=(), **args):
        """`headers` are for what older versions of boto3 have no argument for."""
        self.headers = dict(headers)
        return getattr(self.s3, call)(Bucket=self.bucket, **args)

    def refusal(self, call, **args):
        try:
            self.ask(call, **args)
        except botocore.exceptions.ClientError as error:
            return error.response["Error"]["Code"]

    def put(self, key, body=b"", **args):
        return self.ask("put_object", Key=key, Body=body, **args)

    def get(self, key, **args):
        return self.ask("get_object", Key=key, **args)["Body"].read()

    def link(self, call, key):
        return self.s3.generate_presigned_url(call, {"Bucket": self.bucket, "Key": key})


class Requests(Bucket):
    def test_basics(self):
        for key in ["k", "//a", "a/../b", "%2F +", "\u00fc" * 512]:
            body = key.encode() + b"end"
            etag = self.put(key, body, Metadata={"a": "b"})["ETag"]
            assert etag.strip('"') == hashlib.md5(body).hexdigest()
            assert self.get(key) == body and self.get(key, Range="bytes=-2") == b"nd"
            assert self.ask("head_object", Key=key)["Metadata"] == {"a": "b"}
        self.put("tagged", Tagging="a=1&b=2")
        headers = self.ask("head_object", Key="tagged")["ResponseMetadata"]["HTTPHeaders"]
        assert headers["x-amz-tagging-count"] == "2"
        assert self.refusal("put_object", Key="k" * 1025) == "KeyTooLongError"
        assert self.refusal("get_object", Key="k", Range="bytes=9-") == "InvalidRange"
        assert self.refusal("delete_bucket") == "BucketNotEmpty"

    def test_lists(self):
        keys = [f"many/{number:02}" for number in range(25)]
        for key in keys + ["other"]:
            self.put(key)
        for call in ["list_objects", "list_objects_v2"]:
            pages = self.s3.get_paginator(call).paginate(
                Bucket=self.bucket, Prefix="many/", PaginationConfig={"PageSize": 7})
            assert [one["Key"] for page in pages for one in page["Contents"]] == keys
            assert self.ask(call, Delimiter="/")["CommonPrefixes"] == [{"Prefix": "many/"}]

    def test_multipart(self):
        upload = dict(Key="k", UploadId=self.ask("create_multipart_upload", Key="k")["UploadId"])
        bodies, parts = [os.urandom(5 << 20), b"small", b"last"], []
        for number, body in enumerate(bodies, 1):
            etag = self.ask("upload_part", PartNumber=number, Body=body, **upload)["ETag"]
            parts.append({"PartNumber": number, "ETag": etag})
        for chosen, code in [(parts, "EntityTooSmall"), (parts[::2], None), (parts[::2], None)]:
            said = self.refusal(
                "complete_multipart_upload", MultipartUpload={"Parts": chosen}, **upload)
            assert said == code, said
        assert self.get("k") == bodies[0] + b"last"
        whole = {"x-amz-checksum-algorithm": "SHA256", "x-amz-checksum-type": "FULL_OBJECT"}
        assert self.refusal("create_multipart_upload", headers=whole, Key="k") == "InvalidRequest"

    def test_no_acl_beside_enforced_ownership(self):
        self.bucket, enforced = uuid.uuid4().hex, {"x-amz-object-ownership": "BucketOwnerEnforced"}
        said = self.refusal("create_bucket", headers=enforced, ACL="public-read")
        assert said == "InvalidBucketAclWithObjectOwnership", said

    def test_uploads_go_with_their_bucket(self):
        self.ask("create_multipart_upload", Key="k")
        self.put("object")
        assert self.refusal("delete_bucket") == "BucketNotEmpty"
        assert len(self.ask("list_multipart_uploads")["Uploads"]) == 1
        self.ask("delete_object", Key="object")
        self.ask("delete_bucket")

    def test_copy(self):
        for body in [b"small", os.urandom(100_000)]:
            self.put("from", body)
            self.ask("copy_object", Key="to", CopySource=f"{self.bucket}/from")
            self.ask("delete_object", Key="from")
            assert self.get("to") == body

    def test_conditional_write(self):
        absent = {"If-None-Match": "*"}
        first = {"If-Match": self.put("k", b"one", headers=absent)["ETag"]}
        self.put("k", b"two", headers=first)
        for headers in [absent, first]:
            assert self.refusal("put_object", Key="k", headers=headers) == "PreconditionFailed"
        assert self.get("k") == b"two"

    def test_checksum(self):
        for algorithm in ["CRC32", "SHA1", "SHA256"]:
            self.put("k", b"x" * 50000, ChecksumAlgorithm=algorithm)
            head = self.ask("head_object", Key="k", ChecksumMode="ENABLED")
            assert "Checksum" + algorithm in head
        said = self.refusal("put_object", Key="k", Body=b"x", ChecksumCRC32="AAAAAA==")
        assert said == "BadDigest", said

    def test_versioning(self):
        self.ask("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
        first = self.put("k", b"1")["VersionId"]
        self.put("k", b"2")
        self.ask("delete_object", Key="k")
        assert self.refusal("get_object", Key="k") == "NoSuchKey"
        assert self.get("k", VersionId=first) == b"1"
        listed = self.ask("list_object_versions")
        ids = [one["VersionId"] for one in listed["Versions"] + listed["DeleteMarkers"]]
        assert len(ids) == 3
        self.ask("delete_objects", Delete={"Objects": [dict(Key="k", VersionId=v) for v in ids]})
        self.ask("delete_bucket")

    def test_presigned_requests_cut_anywhere(self):
        self.put("k", b"old")
        path = self.link("put_object", "k").removeprefix(ENDPOINT)
        head = "PUT %s HTTP/1.1\r\nhost: %s:%d\r\ncontent-length: 40000\r\n\r\n" % (path, *ADDRESS)
        request = head.encode() + b"n" * 40000
        for cut in [*range(len(head) + 2), *range(len(request) - 1, len(head), -997)]:
            with socket.create_connection(ADDRESS) as stream:
                stream.sendall(request[:cut])
                stream.shutdown(socket.SHUT_WR)
                assert b" 200 " not in stream.recv(20)
        assert urllib.request.urlopen(self.link("get_object", "k")).read() == b"old"
        with socket.create_connection(ADDRESS) as stream:
            stream.sendall(request)
            assert b" 200 " in stream.recv(20)


class Silent(Bucket):
    def test_connections(self):
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        silent = [socket.create_connection(ADDRESS, 60) for _ in range(min(10_000, most - 100))]
        self.setUp()
        self.put("k", b"served")
        for stream in silent:
            with stream:
                assert stream.recv(12) in [b"", b"HTTP/1.1 408"]


class Full(Bucket):
    def test_emptied(self):
        body, keys = os.urandom(8 << 20), []
        while not self.refusal("put_object", Key=str(len(keys)), Body=body):
            # Content that copies share has to go, too.
            key = str(len(keys))
            self.refusal("copy_object", Key=key + "c", CopySource=f"{self.bucket}/{key}")
            keys += [key, key + "c"]
        assert len(keys) > 40 and self.get("0") == body
        deleted = self.ask("delete_objects", Delete={"Objects": [{"Key": key} for key in keys]})
        assert "Errors" not in deleted, deleted
        deadline, stored = time.monotonic() + 120, 0
        while stored < 20:
            assert time.monotonic() < deadline, "no space comes back"
            if self.refusal("put_object", Key=str(stored), Body=body):
                time.sleep(0.5)
            else:
                stored += 1


unittest.main()
