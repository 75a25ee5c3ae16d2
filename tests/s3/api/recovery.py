"""Encrypted objects after the loss of all monitors."""
import os
import shutil
import unittest
from pathlib import Path

from gateway import MIB, nacre, new_account, output, serve, wait_for

MODES = {
    "s3": {"ServerSideEncryption": "AES256"},
    "kms": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "team"},
}


class Recovery(unittest.TestCase):
    def test_a_monitor_that_is_rebuilt_from_the_osds_has_the_keys(self) -> None:
        key, content = new_account(), os.urandom(MIB)
        with serve() as gateway:
            nacre("s3", "kms", "create", "team")
            s3 = gateway.client(key)
            s3.create_bucket(Bucket="bucket")
            for name, mode in MODES.items():
                s3.put_object(Bucket="bucket", Key=name, Body=content, **mode)

        cluster = Path(os.environ["NACRE_CLUSTER"]).parent
        files = [cluster / "osd.0/recovery", cluster / "mon.a/recovery.key"]
        wait_for("the copy and its key", lambda: all(file.exists() for file in files))
        output("dev", "kill", "mon.a", "--dir", str(cluster))
        shutil.copy(files[1], "saved")
        shutil.rmtree(cluster / "mon.a")
        output("recover", "--from-osds", "--dir", str(cluster), "--key", "saved",
               "--yes-i-really-mean-it")

        with serve() as gateway:
            for name, mode in MODES.items():
                reply = gateway.client(key).get_object(Bucket="bucket", Key=name)
                self.assertEqual(reply["ServerSideEncryption"], mode["ServerSideEncryption"])
                self.assertTrue(reply["Body"].read() == content)
