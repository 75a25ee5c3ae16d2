"""A gateway with warm caches obeys what another gateway or a command has just changed."""
import contextlib
import hashlib
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Iterator

from gateway import MIB, Served, fails, nacre, output, policy, refusal, serve

CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


class Caches(Served):
    options = ("--workers", "1", "--allow-sse-c-without-tls")

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.uncached = cls.enterClassContext(serve("--cache-memory", "0", "--body-memory", "32M"))

    def setUp(self) -> None:
        super().setUp()
        self.other = self.uncached.client(self.key)
        self.addCleanup(self.other.close)

    def elsewhere(self, call: str, **args: Any) -> Any:
        return getattr(self.other, call)(Bucket=self.bucket, **args)

    def warm(self, key: str, content: bytes, **args: Any) -> None:
        for _ in range(3):
            self.assertTrue(self.get(key, **args) == content)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        os.kill(self.gateway.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.gateway.pid, signal.SIGCONT)

    @contextlib.contextmanager
    def busy(self, key: str) -> Iterator[None]:
        """Keeps reads of the access key and of the bucket in flight."""
        stop = threading.Event()

        def read() -> None:
            while not stop.is_set():
                code = refusal(self.s3.head_object, Bucket=self.bucket, Key=key)
                self.assertIn(code, (None, "403"))

        with ThreadPoolExecutor(3) as threads:
            readers = [threads.submit(read) for _ in range(3)]
            try:
                yield
            finally:
                stop.set()
        for reader in readers:
            reader.result()

    def test_rights_end_at_once_also_on_a_paused_gateway(self) -> None:
        content = os.urandom(100_000)
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}
        self.put("k", content)
        with self.busy("k"):
            for meanwhile in (contextlib.nullcontext, self.paused):
                for acl, status in [("public-read", 200), ("private", 403)]:
                    self.warm("k", content)
                    with meanwhile():
                        self.elsewhere("put_object_acl", Key="k", ACL=acl)
                    self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/k")[0], status)
                with meanwhile():
                    self.elsewhere("put_bucket_policy", Policy=policy(deny))
                self.refused("AccessDenied", "get_object", Key="k")
                self.elsewhere("delete_bucket_policy")
            self.warm("k", content)
            with self.paused():
                nacre("s3", "key", "rm", self.key["access_key"])
            for call in ("get_object", "put_object"):
                self.refused("InvalidAccessKeyId", call, Key="k")
                self.assertEqual(
                    refusal(lambda: self.elsewhere(call, Key="k")), "InvalidAccessKeyId")

    def test_objects_buckets_and_settings_are_current(self) -> None:
        for size in (100, 100_000):
            for content in (os.urandom(size), os.urandom(size)):
                self.elsewhere("put_object", Key="k", Body=content)
                self.warm("k", content)
            self.elsewhere("delete_object", Key="k")
            self.refused("NoSuchKey", "get_object", Key="k")
            self.elsewhere("delete_bucket")
            self.elsewhere("create_bucket")
        self.assertNotIn("VersionId", self.put("k"))
        self.elsewhere("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
        self.assertIn("VersionId", self.put("k"))

    def test_cached_content_still_needs_its_key(self) -> None:
        content = os.urandom(200_000)
        nacre("s3", "kms", "create", "cached")
        before = set(output("object", "ls", "s3").decode().split())
        self.put("customer", content, **CUSTOMER)
        self.put("managed", content, ServerSideEncryption="aws:kms", SSEKMSKeyId="cached")
        self.warm("customer", content, **CUSTOMER)
        self.warm("managed", content)
        # Without the pieces, only a cache has the content.
        for piece in set(output("object", "ls", "s3").decode().split()) - before:
            output("object", "rm", f"s3/{piece}")
        self.assertIsNotNone(refusal(self.other.get_object, Bucket=self.bucket, Key="managed"))
        self.warm("customer", content, **CUSTOMER)
        self.warm("managed", content)
        self.refused("InvalidRequest", "get_object", Key="customer")
        self.refused("InvalidArgument", "get_object", Key="customer",
                     **{**CUSTOMER, "SSECustomerKey": "l" * 32})
        nacre("s3", "kms", "disable", "cached")
        self.refused("KMS.DisabledException", "get_object", Key="managed")

    def test_large_bodies_are_hashed_in_order_with_and_without_spare_memory(self) -> None:
        for s3, size in [(self.s3, 2 * MIB), (self.s3, 29 * MIB + 1), (self.other, 21 * MIB + 1)]:
            content = os.urandom(size)
            put = s3.put_object(
                Bucket=self.bucket, Key="k", Body=content, ChecksumAlgorithm="SHA256")
            self.assertEqual(put["ETag"], f'"{hashlib.md5(content).hexdigest()}"')
            self.warm("k", content)
            self.warm("k", content[5:MIB + 5], Range=f"bytes=5-{MIB + 4}")
        self.refused("BadDigest", "put_object", Key="bad", Body=bytes(3 * MIB),
                     ContentMD5="A" * 22 + "==")
        self.assertEqual(self.keys(), ["k"])

    def test_concurrent_uploads_get_their_own_etags(self) -> None:
        bodies = [os.urandom(130_000 + 100_003 * number) for number in range(16)]
        with ThreadPoolExecutor(10) as threads:
            puts = list(threads.map(lambda body: self.put(str(len(body)), body), bodies))
        self.assertEqual([put["ETag"] for put in puts],
                         [f'"{hashlib.md5(body).hexdigest()}"' for body in bodies])

    def test_a_cache_size_without_its_unit_is_refused(self) -> None:
        error = fails("s3", "serve", "--listen", "127.0.0.1:0", "--cache-memory", "128")
        self.assertIn("from 4M", error)
