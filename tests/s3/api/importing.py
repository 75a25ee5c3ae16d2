"""Imports from a second Nacre gateway, and of access keys."""
import json
import tempfile
from pathlib import Path

from gateway import attempt, fails, nacre, policy, refusal
from stores import ON, TwoStores, json_file, tags


class Import(TwoStores):
    def statement(self, effect, principal, key):
        return policy({"Effect": effect, "Principal": principal, "Action": "s3:GetObject",
                       "Resource": f"arn:aws:s3:::{self.bucket}/{key}"})

    def test_versions_and_settings_follow_the_source(self):
        here, there = self.here, self.there
        there.create_bucket(ObjectLockEnabledForBucket=True)
        locked = there.fill(ServerSideEncryption="aws:kms")
        public = there.put("public", ACL="public-read")
        there.put_bucket_policy(Policy=self.statement("Allow", "*", "empty"))
        there.put_bucket_tagging(Tagging=tags(a="b"))
        there.put_bucket_cors(CORSConfiguration={
            "CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
        there.put_bucket_lifecycle_configuration(LifecycleConfiguration={
            "Rules": [{**ON, "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 9}}]})
        report = nacre(*self.importing)
        self.assertEqual((report["copied"], list(report["not_carried"])),
                         (15, ["the status of lifecycle rules"]))
        [rule] = there.get_bucket_lifecycle_configuration()["Rules"]
        self.assertEqual(
            here.get_bucket_lifecycle_configuration()["Rules"], [{**rule, "Status": "Disabled"}])
        self.assert_same("VersionId", "LastModified")
        self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/public")[0], 200)

        there.amend(locked, 1)
        there.put_object_acl(ACL="private", **public)
        there.put_bucket_encryption(ServerSideEncryptionConfiguration={
            "Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]})
        there.put("history", b"5")
        report = nacre(*self.importing)
        self.assertEqual([report[name] for name in ("copied", "updated", "unchanged")], [1, 2, 13])
        self.assert_same("VersionId", "LastModified")
        self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/public")[0], 403)
        for name in ("bucket_policy", "bucket_tagging", "bucket_cors", "bucket_versioning",
                     "object_lock_configuration", "bucket_encryption"):
            self.assertEqual(*({**getattr(side, f"get_{name}")(), "ResponseMetadata": None}
                               for side in (here, there)))

    def test_only_imported_objects_are_replaced_or_deleted(self):
        here, there = self.here, self.there
        self.assertIn("NoSuchBucket", fails(*self.importing))
        there.create_bucket()
        here.put("own")
        self.assertIn("has objects", fails(*self.importing))
        here.delete_object(Key="own")
        here.put_bucket_policy(Policy=self.statement("Deny", "*", "*"))
        self.assertIn("would replace the setting 'policy'", fails(*self.importing))
        here.delete_bucket_policy()
        for key in ("both", "gone", "replaced", "zone"):
            there.put(key)
        nacre(*self.importing)
        there.put("replaced", b"new")
        there.delete_objects(Delete={"Objects": [{"Key": "gone"}, {"Key": "zone"}]})
        [left] = nacre(*self.importing)["not_carried"].values()
        self.assertEqual((left["examples"], len(self.keys())), (["gone", "zone"], 4))
        here.put("both", b"here")
        here.put("own")
        there.put("secret", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        done = attempt(*self.importing, "--delete", "--json")
        self.assertEqual((done.status, json.loads(done.stdout)["failed"]["count"]), (1, 2))
        self.assertEqual({key: here.get(key) for key in self.keys()},
                         {"both": b"here", "own": b"x", "replaced": b"new"})

    def test_a_lost_denial_opens_nothing(self):
        self.there.create_bucket()
        self.there.put("key", ACL="public-read")
        unknown = {"AWS": f"arn:aws:iam:::user/{self.other_key()['user']}"}
        self.there.put_bucket_policy(Policy=self.statement("Deny", unknown, "*"))
        self.assertIn("the setting 'policy'", nacre(*self.importing)["not_carried"])
        self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/key")[0], 403)
        self.here.put_bucket_policy(Policy=self.statement("Allow", "*", "*"))
        self.assertIn("earlier policy", attempt(*self.importing).stdout)

    def test_a_buckets_protection_is_never_lifted(self):
        self.there.create_bucket()
        self.there.put("key", ACL="public-read")
        for side, is_on in ((self.here, True), (self.there, False)):
            side.put_public_access_block(PublicAccessBlockConfiguration={"IgnorePublicAcls": is_on})
            default = {"SSEAlgorithm": "aws:kms" if is_on else "AES256"}
            side.put_bucket_encryption(ServerSideEncryptionConfiguration={
                "Rules": [{"ApplyServerSideEncryptionByDefault": default}]})
        self.assertIn("the setting 'encryption'", nacre(*self.importing)["not_carried"])
        self.assertEqual(self.keys(), ["key"])
        self.assertEqual(self.gateway.send("GET", f"/{self.bucket}/key")[0], 403)

    def test_a_default_retention_is_only_tightened(self):
        def retain(side, mode, days):
            side.put_object_lock_configuration(ObjectLockConfiguration={
                "ObjectLockEnabled": "Enabled",
                "Rule": {"DefaultRetention": {"Mode": mode, "Days": days}}})

        self.there.create_bucket(ObjectLockEnabledForBucket=True)
        for mode, days, expected in (("COMPLIANCE", 5, 5), ("COMPLIANCE", 4, 5),
                                     ("GOVERNANCE", 9, 5), ("COMPLIANCE", 6, 6)):
            retain(self.there, mode, days)
            nacre(*self.importing)
            rule = self.here.get_object_lock_configuration()["ObjectLockConfiguration"]["Rule"]
            self.assertEqual(rule["DefaultRetention"], {"Mode": "COMPLIANCE", "Days": expected})

    def test_hidden_locks_fail_the_import(self):
        self.there.create_bucket(ObjectLockEnabledForBucket=True)
        self.there.put("key", ObjectLockLegalHoldStatus="ON")
        denial = self.statement("Deny", "*", "*").replace("GetObject", "GetObjectLegalHold")
        self.there.put_bucket_policy(Policy=denial)
        self.assertIn("incomplete", fails(*self.importing))
        self.assertEqual(self.keys(), [])

    def test_keys_keep_their_secrets_and_restrictions(self):
        secret = "s3cr3t/+= key"
        ceph = {"user_id": "ceph", "suspended": 0, "op_mask": "read, write, delete",
                "subusers": [{"id": "ceph:sub", "permissions": "read"}],
                "keys": [{"user": "ceph", "access_key": "CEPH", "secret_key": secret},
                         {"user": "ceph:sub", "access_key": "SUB", "secret_key": secret}]}
        reads = json.loads(policy({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}))
        minio = {"a@minio": {"secretKey": secret, "status": "enabled"},
                 "off": {"secretKey": secret, "status": "disabled"},
                 "of-off": {"parent": "off", "secretKey": secret},
                 "svc": {"parent": "a@minio", "secretKey": secret, "sessionPolicy": reads}}
        for _ in range(2):
            done = attempt("s3", "key", "import", json_file([ceph, minio]))
            self.assertIn("3 keys were skipped", done.stderr)
            self.assertNotIn(secret, done.stdout + done.stderr)
        with tempfile.TemporaryDirectory() as export:
            for name, key in (("users", "off"), ("svcaccts", "of-off")):
                Path(export, f"{name}.json").write_text(json.dumps({key: minio[key]}))
            command = ("s3", "key", "import", f"{export}/svcaccts.json", "--user", self.user)
            users = Path(export, "users.json")
            for encoding in ("utf-8", "utf-8-sig"):
                users.write_text(users.read_text(), encoding)
                self.assertIn("its parent is disabled", attempt(*command).stdout)
            users.write_text('{"off": ')
            self.assertIn("export it again", fails(*command))
        other = json_file({"access_key": "CEPH", "secret_key": "another secret"})
        self.assertIn("skipped", fails("s3", "key", "import", other, "--user", self.user))
        for name, code in (("CEPH", None), ("a@minio", None), ("svc", "AccessDenied"),
                           ("SUB", "InvalidAccessKeyId"), ("off", "InvalidAccessKeyId"),
                           ("of-off", "InvalidAccessKeyId")):
            client = self.gateway.client({"access_key": name, "secret_key": secret})
            self.assertEqual(refusal(client.list_buckets), code, name)
