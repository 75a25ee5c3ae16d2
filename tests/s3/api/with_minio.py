"""MinIO as the source of an import, and as the destination of replication."""
import contextlib
import os
import socket
import zipfile
from pathlib import Path

import harness
from gateway import Gateway, nacre, policy, refusal, wait_for
from stores import ON, TwoStores, json_file, tags

ROOT = {"access_key": "tester", "secret_key": "tester-secret"}


class Minio(TwoStores):
    @classmethod
    @contextlib.contextmanager
    def serve_other(cls):
        with socket.create_server(("127.0.0.1", 0)) as free:
            address = f"127.0.0.1:{free.getsockname()[1]}"
        process = harness.spawn(
            Path("minio.log"), "minio", "server", "--address", address, "minio-data",
            env={**os.environ, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
                 "MINIO_CALLHOME_ENABLE": "off", "MINIO_ROOT_USER": ROOT["access_key"],
                 "MINIO_ROOT_PASSWORD": ROOT["secret_key"]})
        try:
            minio = Gateway(f"http://{address}", Path("minio.log"), "ca.pem", process.pid)
            wait_for("MinIO", minio.client(ROOT).list_buckets, retry_on=(Exception,))
            yield minio
        finally:
            process.kill()
            process.wait()

    def other_key(self):
        return ROOT

    def test_replication(self):
        here = self.here
        self.connect()
        here.replicate({})
        locked = here.fill()
        for hours in (1, 2, -1):
            here.amend(locked, hours)
            here.sync()
            self.assert_same()
        here.put("folder/", b"")
        here.sync()
        self.assertEqual(nacre(*here.command("check"))["equal"], 7)

    def test_a_late_version_does_not_become_current(self):
        self.connect()
        self.here.put("key", b"old")
        self.here.replicate({})
        self.here.put("key", b"new")
        self.here.sync()
        self.here.replicate({"ExistingObjectReplication": ON})
        self.here.sync()
        self.assertEqual([item["body"] for item in self.there.history()],
                         [hash(body) for body in (b"new", b"old", b"new")])

    def test_import(self):
        there = self.there
        there.create_bucket(ObjectLockEnabledForBucket=True)
        locked, removed = there.fill(), there.put("history")
        there.put_bucket_tagging(Tagging=tags(a="b"))
        there.put_bucket_policy(Policy=policy({
            "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
            "Resource": f"arn:aws:s3:::{self.bucket}/empty"}))
        there.put_bucket_lifecycle_configuration(LifecycleConfiguration={
            "Rules": [{**ON, "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 9}}]})
        omitted = nacre(*self.importing)["not_carried"]
        self.assertEqual(list(omitted), ["the status of lifecycle rules", "version IDs"], omitted)
        self.assert_same("LastModified")
        self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/empty")[0], 200)
        there.amend(locked, 1)
        there.delete_object(**removed)
        report = nacre(*self.importing, "--delete")
        self.assertEqual([report[name] for name in ("copied", "updated", "deleted")], [0, 1, 1])
        self.assert_same("LastModified")

    def test_a_page_can_end_within_a_key(self):
        self.there.create_bucket(ObjectLockEnabledForBucket=True)
        for number in range(1050):
            self.there.put(f"key {number // 7:03}", b"%d" % number)
        self.assertEqual(nacre(*self.importing)["copied"], 1050)
        report = nacre(*self.importing, "--delete", "--skip-existing")
        self.assertEqual([report[name] for name in ("unchanged", "deleted")], [1050, 0])
        self.assertEqual(self.here.get("key 142"), b"1000")

    def test_exported_keys(self):
        host = f"http://{ROOT['access_key']}:{ROOT['secret_key']}@{self.other.address}"
        reads = json_file({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*"}]})
        service = "user svcacct add old bob --secret-key bobs-secret --access-key"
        for line in ("user add old bob bobs-secret", f"{service} full",
                     f"{service} reader --policy {reads}", "cluster iam export old"):
            harness.run("mc", "admin", *line.split(), timeout_s=60,
                        env={**os.environ, "MC_HOST_old": host, "MC_UPDATE": "off"})
        with zipfile.ZipFile("old-iam-info.zip") as export:
            for name in ("users", "svcaccts"):
                nacre("s3", "key", "import", export.extract(f"iam-assets/{name}.json"))
        for name, code in (("bob", None), ("full", None), ("reader", "AccessDenied")):
            client = self.gateway.client({"access_key": name, "secret_key": "bobs-secret"})
            self.assertEqual(refusal(client.list_buckets), code, name)
