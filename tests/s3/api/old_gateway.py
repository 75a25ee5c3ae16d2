"""A gateway of an earlier release, which knows nothing of replication, serves the source."""
import os

from gateway import nacre, serve
from stores import Side, TwoStores, tags


class OldGateway(TwoStores):
    @classmethod
    def setUpClass(cls):
        # As in an upgraded cluster, the earlier release is the pool's first user.
        with serve(program=os.environ["NACRE_OLD"]):
            super().setUpClass()

    def test_its_changes_are_replicated(self):
        here, there = self.here, self.there
        gateway = self.enterContext(serve("--workers", "1", program=os.environ["NACRE_OLD"]))
        old = Side(gateway, self.key, self.bucket, "s3")
        self.connect()
        here.replicate({})
        old.put_bucket_tagging(Tagging=tags(rewrites="the bucket's record"))
        locked = old.fill(ServerSideEncryption="AES256")
        here.sync()
        old.amend(locked, 1)
        here.sync()
        self.assert_same("VersionId", "LastModified")
        self.assertEqual(old.history(), there.history())
        old.split()
        here.sync()
        self.assertEqual(nacre(*here.command("check"))["equal"], 527)
