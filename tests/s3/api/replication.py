"""Replication between two Nacre gateways."""
from concurrent.futures import ThreadPoolExecutor

from gateway import fails, nacre, new_account, policy, refusal, serve, wait_for
from stores import ON, Side, TwoStores, tags

OFF = {"Status": "Disabled"}
IDENTITY = ("VersionId", "LastModified")


class Replication(TwoStores):
    def test_fail_over_and_back(self):
        here, there = self.here, self.there
        self.connect()
        there.allow(here)
        for side in (here, there):
            side.replicate({"SourceSelectionCriteria": {"ReplicaModifications": ON}})
        locked = here.fill(ServerSideEncryption="AES256")
        self.assertEqual(here.status(locked), "PENDING")
        self.assertIn("14 changes are pending", fails(*here.command("check")))
        here.sync()
        self.assertEqual((here.status(locked), there.status(locked)), ("COMPLETED", "REPLICA"))
        self.assert_same(*IDENTITY)
        for source, target, hours in ((here, there, 1), (there, here, -1)):
            source.amend(locked, hours)
            source.sync()
            self.assertEqual(nacre(*target.command("check"))["equal"], 6)
            self.assert_same(*IDENTITY)

        # The later of two changes wins, whichever side sends first.
        for earlier, later in ((here, there), (there, here)):
            for side in (earlier, later):
                side.put_object_tagging(Tagging=tags(by=side.pool), **locked)
            earlier.sync()
            with ThreadPoolExecutor(2) as pool:
                list(pool.map(Side.sync, (here, there)))
            earlier.sync()
            for side in (here, there):
                self.assertEqual(
                    side.get_object_tagging(**locked)["TagSet"], tags(by=later.pool)["TagSet"])

        # Later tags do not make an earlier release of the hold win.
        for first, second in ((here, there), (there, here)):
            here.put_object_legal_hold(LegalHold={"Status": "OFF"}, **locked)
            there.put_object_legal_hold(LegalHold={"Status": "ON"}, **locked)
            here.put_object_tagging(Tagging=tags(first=first.pool), **locked)
            for side in (first, second, first):
                side.sync()
            self.assertEqual(there.get_object_legal_hold(**locked)["LegalHold"]["Status"], "ON")
            self.assert_same(*IDENTITY)

        # Both sides write while they are apart.
        here.put("history", b"before the failure")
        here.delete_object(Key="history")
        last = there.put("history", b"after the failover")
        there.sync()
        here.sync()
        self.assert_same(*IDENTITY)
        self.assertEqual(there.get("history"), b"after the failover")

        there.delete_object(**last)
        self.assertEqual(there.sync(), "0 changes, 0 MiB sent")
        self.assertIn("1 objects differ", fails(*here.command("check")))
        nacre(*here.command("resync"))
        here.sync()
        self.assert_same(*IDENTITY)
        self.assertNotIn("Uploads", there.list_multipart_uploads())

    def test_a_resync_repairs_locks_and_sends_no_expiry(self):
        here, there = self.here, self.there
        self.connect()
        here.replicate({})
        held = here.put("held", ObjectLockLegalHoldStatus="ON", Tagging="a=b")
        old = here.put("old", Tagging="a=b")
        here.sync()
        there.put_object_tagging(Tagging=tags(a="newer"), **old)
        there.put_object_legal_hold(LegalHold={"Status": "OFF"}, **held)
        there.delete_object_tagging(**held)
        here.put_bucket_lifecycle_configuration(LifecycleConfiguration={"Rules": [
            {**ON, "Filter": {"Prefix": "old"}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}]})
        nacre("s3", "gc")
        self.assertEqual(self.keys(), ["held"])
        here.sync()
        nacre(*here.command("resync"))
        here.sync()
        self.assertEqual(there.get("old"), b"x")
        self.assertEqual(there.get_object_tagging(**old)["TagSet"], tags(a="newer")["TagSet"])
        self.assertEqual(there.get_object_legal_hold(**held)["LegalHold"]["Status"], "ON")
        self.assertEqual(there.get_object_tagging(**held)["TagSet"], tags(a="b")["TagSet"])

    def test_a_resync_keeps_a_longer_retention_and_fails_on_a_refused_one(self):
        here, there = self.here, self.there
        self.connect()
        here.replicate({})
        longer, shorter = here.put("longer"), here.put("shorter")
        for version, hours in ((longer, 3), (shorter, 1)):
            here.amend(version, 2)
            here.sync()
            there.amend(version, hours)
        kept = there.get_object_retention(**longer)["Retention"]
        there.put_bucket_policy(Policy=policy({
            "Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectRetention",
            "Resource": f"arn:aws:s3:::{self.bucket}/shorter"}))
        nacre(*here.command("resync"))
        fails("job", "run", here.job)
        self.assertEqual((here.status(longer), here.status(shorter)), ("COMPLETED", "FAILED"))
        self.assertEqual(there.get_object_retention(**longer)["Retention"], kept)

    def test_rules_select_versions(self):
        here, there = self.here, self.there
        versions = [here.put("all/unversioned"), here.put("new/old")]
        self.connect()
        rules = ({"Filter": {"Prefix": "all/"}, "ExistingObjectReplication": ON},
                 {"Filter": {"Prefix": "new/"}, "DeleteMarkerReplication": OFF},
                 {"Filter": {"Tag": {"Key": "a", "Value": "b"}}, "DeleteMarkerReplication": OFF,
                  "SourceSelectionCriteria": {"SseKmsEncryptedObjects": ON},
                  "Destination": {"Bucket": f"arn:aws:s3:::{self.bucket}",
                                  "EncryptionConfiguration": {"ReplicaKmsKeyID": "default"}}}, OFF)
        here.replicate(*rules)
        self.assertEqual(
            here.get_bucket_replication()["ReplicationConfiguration"], here.rules(*rules))
        kms = {"ServerSideEncryption": "aws:kms"}
        versions += [here.put("new/new"), here.put("all/kms", **kms),
                     here.put("tagged", Tagging="a=b", **kms), here.put("untagged")]
        here.delete_object(Key="new/new")
        nacre("job", "start", here.job)
        wait_for("the monitor's run", lambda: here.status(versions[0]) == "COMPLETED")
        here.sync()
        self.assertEqual([here.status(version) for version in versions], ["COMPLETED", None] * 3)
        self.assertEqual([(item["Key"], item["ServerSideEncryption"]) for item in there.history()],
                         [("all/unversioned", None), ("new/new", None), ("tagged", "aws:kms")])
        there.allow(here)
        there.replicate({"Filter": {"Prefix": "all/"}})
        nacre(*there.command("resync"))
        self.assertEqual(there.sync(), "1 changes, 0 MiB sent")
        self.assertIn("--delete-rules", fails("s3", "replication", "rm", here.name))
        here.delete_bucket_replication()
        self.refused("ReplicationConfigurationNotFoundError", "get_bucket_replication")
        nacre("s3", "replication", "rm", here.name)
        self.assertEqual(refusal(lambda: here.replicate({})), "AccessDenied")

    def test_failures_are_shown_and_retried(self):
        here, there = self.here, self.there
        self.connect()
        with serve("--pool", "other", "--workers", "1") as temporary:
            here.allow(Side(temporary, there.key, self.bucket, "other"))
        here.replicate({})
        denied, allowed = here.put("denied"), here.put("allowed")
        self.assertIn("connection", fails("job", "run", here.job))
        self.assertEqual(here.status(allowed), "PENDING")
        here.allow(there)
        here.replicate({})
        there.put_bucket_policy(Policy=policy({
            "Effect": "Deny", "Principal": "*", "Action": "s3:ReplicateObject",
            "Resource": f"arn:aws:s3:::{self.bucket}/denied"}))
        secret = here.put("secret", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        self.assertIn("SSE-C", fails("job", "run", here.job))
        self.assertEqual((here.status(denied), here.status(allowed)), ("FAILED", "COMPLETED"))
        there.put_bucket_policy(Policy=policy({
            "Effect": "Deny", "Principal": "*", "Action": "s3:ReplicateTags",
            "Resource": f"arn:aws:s3:::{self.bucket}/*"}))
        tagged = here.put("tagged", Tagging="a=b")
        upload = {"Key": "parts"}
        upload["UploadId"] = here.create_multipart_upload(Tagging="a=b", **upload)["UploadId"]
        part = {"PartNumber": 1, "ETag": here.upload_part(PartNumber=1, **upload)["ETag"]}
        here.complete_multipart_upload(MultipartUpload={"Parts": [part]}, **upload)
        here.put_object_tagging(Tagging=tags(a="b"), **allowed)
        here.put_object_legal_hold(LegalHold={"Status": "ON"}, **allowed)
        fails("job", "run", here.job)
        self.assertEqual([here.status(one) for one in (tagged, {"Key": "parts"}, denied)],
                         ["FAILED", "FAILED", "COMPLETED"])
        self.assertEqual(there.get_object_legal_hold(**allowed)["LegalHold"]["Status"], "ON")
        there.delete_bucket_policy()
        here.delete_object(**secret)
        here.sync()
        self.assert_same(*IDENTITY)

    def test_refusals(self):
        here = self.here
        here.allow(here)
        self.assertEqual(refusal(lambda: here.replicate({})), "InvalidRequest")
        here.put_bucket_versioning(VersioningConfiguration=ON)
        to = {"Bucket": "arn:aws:s3:::elsewhere"}
        for code, *rules in (("NotImplemented", {}, {"Destination": to}),
                             ("NotImplemented", {"Destination": {**to, "Metrics": ON}}),
                             ("InvalidArgument", {"Destination": {"Bucket": "name"}}),
                             ("InvalidRequest", {}, {"Priority": 0}),
                             ("InvalidRequest", {"Filter": {"Tag": {"Key": "a", "Value": "b"}}}),
                             ("MalformedXML", {"Status": "On"})):
            self.assertEqual(refusal(lambda: here.replicate(*rules)), code, rules)
        stranger = Side(self.gateway, new_account(), "strangers", "s3")
        stranger.create_bucket(ObjectLockEnabledForBucket=True)
        stranger.name = here.name
        self.assertEqual(refusal(lambda: stranger.replicate({})), "AccessDenied")
        here.replicate({})
        self.refused("InvalidBucketState", "put_bucket_versioning",
                     VersioningConfiguration={"Status": "Suspended"})
        here.put("key")
        self.assertIn("to itself", fails("job", "run", here.job))
        nacre("s3", "replication", "add", here.name, here.endpoint, "--user", stranger.key["user"],
              *here.access)
        self.assertIn("no longer", fails("job", "run", here.job))
        self.assertIn("InvalidAccessKeyId", fails(
            "s3", "replication", "add", "x", self.other.endpoint, "--user", self.user,
            *here.access))

    def test_the_log_follows_a_split(self):
        here = self.here
        self.connect()
        here.replicate({})
        here.split()
        here.sync()
        self.assertEqual(nacre(*here.command("check"))["equal"], 521)
