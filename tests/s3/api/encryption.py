"""SSE-S3, SSE-KMS and SSE-C, through a gateway with a certificate from the cluster's CA."""
import itertools
import os
from typing import Any

from gateway import MIB, Served, fails, nacre, output, policy, refusal, serve, unique

CHUNK = 64 << 10
Arguments = dict[str, Any]
S3 = {"ServerSideEncryption": "AES256"}
KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "shared"}
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
OTHER_CUSTOMER = {**CUSTOMER, "SSECustomerKey": "l" * 32}


def to_read(mode: Arguments, prefix: str = "") -> Arguments:
    """What later requests about an object must repeat."""
    return {prefix + name: value for name, value in mode.items() if "Customer" in name}


def stored_in(pool: str) -> bytes:
    """The content and the omap values of all objects of a pool."""
    found = []
    for name in output("object", "ls", pool).decode().splitlines():
        found.append(output("object", "get", f"{pool}/{name}", "-"))
        found.append(output("object", "omap", "ls", f"{pool}/{name}"))
    return b"".join(found)


class Encryption(Served):
    options = ("--tls",)

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        nacre("s3", "kms", "create", "shared")

    def check(self, key: str, mode: Arguments, content: bytes, *edges: int) -> None:
        """Reads an object whole, and in ranges around the edges."""
        head = self.ask("head_object", Key=key, **to_read(mode))
        self.assertEqual(head["ContentLength"], len(content))
        for name in ("ServerSideEncryption", "SSEKMSKeyId", "SSECustomerAlgorithm"):
            self.assertEqual(head.get(name), mode.get(name), name)
        self.assertTrue(self.get(key, **to_read(mode)) == content, (mode, len(content)))
        for edge in edges:
            for first, last in [(edge - 1, edge), (edge, edge), (edge - 9, edge + CHUNK + 9)]:
                found = self.get(key, Range=f"bytes={first}-{last}", **to_read(mode))
                self.assertTrue(found == content[first:last + 1], (mode, first, last))

    def test_objects_and_ranges_come_back(self) -> None:
        for mode in (S3, KMS, CUSTOMER):
            for size in (0, 1, 16 << 10, (16 << 10) + 1, CHUNK, 4 * MIB + CHUNK + 1):
                content = os.urandom(size)
                self.put("k", content, ChecksumAlgorithm="SHA256", **mode)
                edges = [edge for edge in (100, CHUNK, 4 * MIB, size - 1) if 9 < edge < size]
                self.check("k", mode, content, *edges)
                self.assertEqual(self.ask("list_objects_v2")["Contents"][0]["Size"], size)

    def test_a_policy_knows_a_master_key_under_every_spelling(self) -> None:
        spellings = ("shared", "alias/shared", "arn:aws:kms:us-east-1:1:key/shared")
        for denied, sent in itertools.product((*spellings, "*:key/sh*"), spellings):
            self.ask("put_bucket_policy", Policy=policy({
                "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*",
                "Condition": {
                    "StringLike": {"s3:x-amz-server-side-encryption-aws-kms-key-id": denied}}}))
            self.refused("AccessDenied", "put_object", Key="k", **{**KMS, "SSEKMSKeyId": sent})
            self.put("k", **{**KMS, "SSEKMSKeyId": "default"})

    def test_parts_are_sent_or_copied(self) -> None:
        first, source = os.urandom(5 * MIB + 3), os.urandom(200_000)
        self.put("source", source, **OTHER_CUSTOMER)
        for mode in (S3, KMS, CUSTOMER):
            upload = self.begin("k", **mode)
            for body in (b"replaced", first):
                self.ask("upload_part", PartNumber=1, Body=body, **upload, **to_read(mode))
            self.ask("upload_part_copy", PartNumber=3, CopySource=f"{self.bucket}/source",
                     CopySourceRange="bytes=70000-169999", **upload, **to_read(mode),
                     **to_read(OTHER_CUSTOMER, "CopySource"))
            self.complete(upload)
            content = first + source[70_000:170_000]
            self.check("k", mode, content, len(first))
            # The upload's part numbers have a gap, and the object's have none.
            parts = [self.get("k", PartNumber=number, **to_read(mode)) for number in (1, 2)]
            self.assertTrue(parts[0] == first)
            self.assertTrue(b"".join(parts) == self.get("k", **to_read(mode)))
            self.ask("copy_object", Key="copy", CopySource=f"{self.bucket}/k", **S3,
                     **to_read(mode, "CopySource"))
            self.check("copy", S3, content, len(first))

    def test_copies_change_the_encryption(self) -> None:
        for size, old in itertools.product((500, 150_000), ({}, S3, KMS, CUSTOMER)):
            content, modes = os.urandom(size), ({}, S3, KMS, OTHER_CUSTOMER)
            self.put("source", content, **old)
            for at, new in enumerate(modes):
                self.ask("copy_object", Key=str(at), CopySource=f"{self.bucket}/source", **new,
                         **to_read(old, "CopySource"))
            self.ask("delete_object", Key="source")
            for at, new in enumerate(modes):
                self.check(str(at), new, content, 100)

    def test_changing_metadata_keeps_the_encryption(self) -> None:
        content = os.urandom(500)
        for mode in (S3, KMS):
            self.put("k", content, **mode)
            self.ask("copy_object", Key="k", CopySource=f"{self.bucket}/k",
                     MetadataDirective="REPLACE")
            self.check("k", mode, content, 100)

    def test_changing_acl_and_tags_keeps_an_object_readable(self) -> None:
        self.put("k", b"secret", **KMS)
        self.ask("put_object_acl", Key="k", ACL="public-read")
        self.ask("put_object_tagging", Key="k", Tagging={"TagSet": [{"Key": "a", "Value": "1"}]})
        self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/k"), (200, b"secret"))

    def test_a_customer_key_is_needed_and_travels_only_over_tls(self) -> None:
        self.put("k", **CUSTOMER)
        self.refused("InvalidRequest", "get_object", Key="k")
        self.refused("400", "head_object", Key="k")
        self.refused("InvalidArgument", "get_object", Key="k", **OTHER_CUSTOMER)
        self.refused("InvalidRequest", "copy_object", Key="c", CopySource=f"{self.bucket}/k")
        self.refused("InvalidArgument", "put_object", Key="c", **CUSTOMER, **S3)
        upload = self.begin("c", **CUSTOMER)
        self.refused("InvalidRequest", "upload_part", PartNumber=1, **upload)
        self.refused("InvalidArgument", "upload_part", PartNumber=1, **upload, **OTHER_CUSTOMER)
        for options, code in [((), "InvalidRequest"), (("--allow-sse-c-without-tls",), None)]:
            with serve(*options) as plain:
                read = plain.client(self.key).get_object
                self.assertEqual(refusal(read, Bucket=self.bucket, Key="k", **CUSTOMER), code)

    def test_a_bucket_default_applies_to_every_way_of_writing(self) -> None:
        def configuration(key: str) -> Arguments:
            default = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": key}
            return {"ServerSideEncryptionConfiguration": {
                "Rules": [{"ApplyServerSideEncryptionByDefault": default}]}}

        self.put("before")
        self.refused("KMS.NotFoundException", "put_bucket_encryption", **configuration("none"))
        self.ask("put_bucket_encryption", **configuration("shared"))
        self.assertLessEqual(
            configuration("shared").items(), self.ask("get_bucket_encryption").items())
        self.put("put")
        self.put("own", **S3)
        self.ask("copy_object", Key="copy", CopySource=f"{self.bucket}/before")
        upload = self.begin("parts")
        self.ask("upload_part", PartNumber=1, Body=b"x", **upload)
        self.complete(upload)
        form, large = self.s3.generate_presigned_post(self.bucket, "form"), os.urandom(200_000)
        self.assertEqual(self.gateway.post(form, large), (204, b""))
        self.ask("delete_bucket_encryption")
        self.put("after")
        self.check("form", KMS, large, CHUNK)
        for key, mode in dict(before={}, put=KMS, own=S3, copy=KMS, parts=KMS, after={}).items():
            self.check(key, mode, b"x")

    def test_a_policy_can_require_encryption(self) -> None:
        self.ask("put_bucket_policy", Policy=policy({
            "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*",
            "Condition": {"StringNotEquals": {"s3:x-amz-server-side-encryption": "AES256"}}}))
        self.refused("AccessDenied", "put_object", Key="k")
        upload = self.begin("k", **S3)
        self.ask("upload_part", PartNumber=1, Body=b"x", **upload)
        self.complete(upload)
        self.check("k", S3, b"x")

    def test_a_master_key_is_rotated_and_disabled(self) -> None:
        name = unique("key")
        mode = {**KMS, "SSEKMSKeyId": name}
        self.refused("KMS.NotFoundException", "put_object", Key="old", **mode)
        nacre("s3", "kms", "create", name)
        self.put("old", b"old", **mode)
        self.put("other", **KMS)
        upload = self.begin("parts", **mode)
        self.assertIn("already exists", fails("s3", "kms", "create", name))
        self.assertEqual(nacre("s3", "kms", "rotate", name)["version"], 2)
        self.put("new", b"new", **mode)
        self.ask("upload_part", PartNumber=1, Body=b"parts", **upload)
        self.complete(upload)
        nacre("s3", "kms", "disable", name)
        (listed,) = [key for key in nacre("s3", "kms", "ls") if key["key"] == name]
        self.assertEqual((listed["version"], listed["state"]), (2, "disabled"))
        for call, args in [("get_object", {"Key": "old"}), ("get_object", {"Key": "new"}),
                           ("put_object", {"Key": "k", **mode}),
                           ("copy_object", {"Key": "k", "CopySource": f"{self.bucket}/old"})]:
            self.refused("KMS.DisabledException", call, **args)
        self.check("other", KMS, b"x")
        nacre("s3", "kms", "enable", name)
        with serve() as fresh:
            for s3, key in itertools.product(
                    (self.s3, fresh.client(self.key)), ("old", "new", "parts")):
                self.assertEqual(s3.get_object(Bucket=self.bucket, Key=key)["Body"].read(),
                                 key.encode())

    def test_the_pool_holds_no_plain_text(self) -> None:
        key = nacre("s3", "--pool", "sealed", "user", "create", "alice")
        nacre("s3", "--pool", "sealed", "kms", "create", "shared")
        with serve("--pool", "sealed", "--tls") as gateway:
            s3, markers = gateway.client(key), {}
            s3.create_bucket(Bucket="sealed")
            for mode, repeats in itertools.product(({}, S3, KMS, CUSTOMER), (1, 5000)):
                marker = unique("marker").encode()
                s3.put_object(Bucket="sealed", Key=unique("k"), Body=marker * repeats, **mode)
                markers[marker] = not mode
        stored = stored_in("sealed")
        self.assertEqual({marker: marker in stored for marker in markers}, markers)
        for secret in (CUSTOMER["SSECustomerKey"], key["secret_key"]):
            self.assertFalse(secret.encode() in stored)
