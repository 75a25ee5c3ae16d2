"""Quotas, rate limits, usage, limited keys, temporary credentials and removed accounts."""
from pathlib import Path
from typing import Any

from gateway import (
    Key, Served, fails, has_health_check, nacre, new_account, output, policy, refusal, serve,
    wait_for)


class Accounts(Served):
    def allow(self, action: str, keys: str) -> dict[str, Any]:
        resource = f"arn:aws:s3:::{self.bucket}/{keys}"
        return {"Effect": "Allow", "Action": action, "Resource": resource}

    def rights(self, key: Key) -> list[str | None]:
        """The errors of reading `open/k`, reading `k`, writing `open/k` and listing."""
        s3, bucket = self.gateway.client(key), {"Bucket": self.bucket}
        return [refusal(s3.get_object, Key="open/k", **bucket),
                refusal(s3.get_object, Key="k", **bucket),
                refusal(s3.put_object, Key="open/k", **bucket),
                refusal(s3.list_objects_v2, **bucket)]

    def limited_key(self, *statements: dict[str, Any]) -> Key:
        Path("policy.json").write_text(policy(*statements))
        return nacre("s3", "key", "create", self.user, "--policy", "policy.json")

    def session(self, key: Key, **args: Any) -> Key:
        sts = self.gateway.client(key, "sts")
        made = sts.assume_role(
            RoleArn="arn:aws:iam:::role/any-role", RoleSessionName="test", **args)["Credentials"]
        return {"access_key": made["AccessKeyId"], "secret_key": made["SecretAccessKey"],
                "token": made["SessionToken"]}

    def test_a_bucket_quota_counts_every_way_of_writing(self) -> None:
        self.put("before", bytes(200_000))
        nacre("s3", "quota", "set", "--bucket", self.bucket, "--size", "1000000")
        upload = self.begin("parts")
        self.ask("upload_part", PartNumber=1, Body=bytes(700_000), **upload)
        large = bytes(150_000)
        self.refused("QuotaExceeded", "put_object", Key="k", Body=large)
        self.refused("QuotaExceeded", "upload_part", PartNumber=2, Body=large, **upload)
        self.refused("QuotaExceeded", "copy_object", Key="k", CopySource=f"{self.bucket}/before")
        status, text = self.gateway.post(self.s3.generate_presigned_post(self.bucket, "k"), large)
        self.assertTrue(status == 403 and b"QuotaExceeded" in text, text)
        self.complete(upload)
        self.put("rest", bytes(100_000))
        self.refused("QuotaExceeded", "put_object", Key="k", Body=b"x")
        (quota,) = [row for row in nacre("s3", "quota", "ls") if row["name"] == self.bucket]
        self.assertEqual((quota["bytes"], quota["max_bytes"]), (1_000_000, 1_000_000))
        # The gateway's own first pass may end later than this one, and replace its status.
        wait_for(
            "the warning", lambda: nacre("s3", "gc") and has_health_check("S3_QUOTA_NEAR_FULL"))
        self.ask("delete_object", Key="before")
        self.put("k", large)
        nacre("s3", "quota", "rm", "--bucket", self.bucket)
        self.put("more", large)

    def test_an_account_quota_spans_its_buckets(self) -> None:
        nacre("s3", "quota", "set", "--user", self.user, "--objects", "3")
        second = self.bucket + "-2"
        self.s3.create_bucket(Bucket=second)
        self.put("a")
        self.put("b")
        self.s3.put_object(Bucket=second, Key="c")
        self.refused("QuotaExceeded", "put_object", Key="d")
        self.assertEqual(refusal(self.s3.put_object, Bucket=second, Key="d"), "QuotaExceeded")
        self.put("a", b"replaced")
        self.s3.delete_object(Bucket=second, Key="c")
        self.put("d")
        self.assertIn("nobody", fails("s3", "quota", "set", "--user", "nobody", "--size", "1M"))

    def test_a_rate_limit_slows_down_only_its_account(self) -> None:
        def is_slowed(s3: Any) -> bool:
            return "SlowDown" in [refusal(s3.list_buckets) for _ in range(20)]

        other = self.gateway.client(new_account())
        nacre("s3", "rate", "set", "--user", self.user, "--requests", "1")
        self.assertIn({"user": self.user, "requests_per_second": 1}, nacre("s3", "rate", "ls"))
        wait_for("the limit", lambda: is_slowed(self.s3))
        self.assertFalse(is_slowed(other))
        wait_for("a request to pass", lambda: refusal(self.s3.list_buckets) is None)
        nacre("s3", "rate", "rm", "--user", self.user)
        wait_for("the end of the limit", lambda: not is_slowed(self.s3))

    def test_usage_adds_up_the_gateways(self) -> None:
        key = new_account()
        for name in ("a", "b"):
            with serve() as gateway:
                s3 = gateway.client(key)
                s3.create_bucket(Bucket="counted")
                s3.put_object(Bucket="counted", Key=name, Body=bytes(50_000))
                s3.get_object(Bucket="counted", Key=name, Range="bytes=0-999")["Body"].read()
                self.assertEqual(refusal(s3.head_object, Bucket="counted", Key="none"), "404")
        usage = nacre("s3", "usage", "--user", key["user"])
        self.assertEqual(usage["storage"], [
            {"owner": key["user"], "bucket": "counted", "bytes": 100_000, "objects": 2}])
        totals = [sum(row[name] for row in usage["traffic"])
                  for name in ("requests", "errors", "received_bytes", "sent_bytes")]
        self.assertEqual(totals, [8, 2, 100_000, 2000])

    def test_a_limited_key_does_only_what_its_policy_allows(self) -> None:
        self.put("open/k")
        self.put("k")
        key = self.limited_key(self.allow("s3:GetObject", "open/*"))
        self.assertEqual(self.rights(key), [None] + 3 * ["AccessDenied"])
        s3 = self.gateway.client(key)
        self.assertEqual(refusal(s3.list_buckets), "AccessDenied")
        self.assertEqual(refusal(s3.create_bucket, Bucket="made"), "AccessDenied")
        self.assertEqual(refusal(s3.delete_bucket_policy, Bucket=self.bucket), "AccessDenied")
        form = s3.generate_presigned_post(self.bucket, "k")
        self.assertEqual(self.gateway.post(form, b"x")[0], 403)
        limited = {row["access_key"]: row["limited"] for row in nacre("s3", "key", "ls", self.user)}
        self.assertEqual(limited, {self.key["access_key"]: False, key["access_key"]: True})
        Path("policy.json").write_text(policy(self.allow("s3:GetObjects", "*")))
        self.assertIn(
            "s3:GetObjects", fails("s3", "key", "create", self.user, "--policy", "policy.json"))
        # A policy gives a key no right that its account lacks.
        self.user = new_account()["user"]
        self.assertEqual(self.rights(self.limited_key(self.allow("s3:*", "*"))),
                         4 * ["AccessDenied"])

    def test_tags_of_a_new_bucket_need_their_own_right(self) -> None:
        def add_tags(params: dict[str, Any], **_: Any) -> None:
            # Older versions of boto3 have no parameter for them.
            params["body"] = (b"<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>1</Value>"
                              b"</Tag></Tags></CreateBucketConfiguration>")

        for more, code in [([], "AccessDenied"), (["s3:TagResource"], None)]:
            s3 = self.gateway.client(self.limited_key(
                {"Effect": "Allow", "Action": ["s3:CreateBucket", *more], "Resource": "*"}))
            s3.meta.events.register("before-call.s3.CreateBucket", add_tags)
            self.assertEqual(refusal(s3.create_bucket, Bucket="tagged"), code)

    def test_a_session_has_at_most_the_rights_of_its_key(self) -> None:
        self.put("open/k")
        self.put("k")
        denied, in_open = "AccessDenied", policy(self.allow("s3:*", "open/*"))
        reader = self.limited_key(self.allow("s3:GetObject", "*"))
        whole, narrow = self.session(self.key), self.session(self.key, Policy=in_open)
        both = self.session(reader, Policy=in_open)
        self.assertEqual(self.rights(whole), 4 * [None])
        self.assertEqual(self.rights(narrow), [None, denied, None, denied])
        self.assertEqual(self.rights(both), [None, denied, denied, denied])
        self.assertEqual(self.rights({**narrow, "token": whole["token"]}), 4 * ["InvalidToken"])
        self.assertEqual(self.gateway.client(narrow, "sts").get_caller_identity()["Account"],
                         self.user)
        for code, args in [
                (denied, {"key": narrow}),
                ("ValidationError", {"key": self.key, "DurationSeconds": 43_201}),
                ("MalformedPolicyDocument", {"key": self.key, "Policy": "{}"})]:
            self.assertEqual(refusal(self.session, **args), code)
        link = self.gateway.client(narrow).generate_presigned_url(
            "get_object", {"Bucket": self.bucket, "Key": "open/k"})
        self.assertEqual(self.gateway.send("GET", link)[0], 200)
        nacre("s3", "key", "rm", self.key["access_key"])
        self.assertEqual(self.rights(whole), 4 * ["InvalidAccessKeyId"])
        self.assertEqual(self.gateway.send("GET", link)[0], 403)
        self.assertIsNone(self.rights(both)[0])

    def test_a_denial_of_every_action_covers_sessions(self) -> None:
        deny = {"Effect": "Deny", "Action": "*", "Resource": "*"}
        loopback = {"aws:SourceIp": "127.0.0.0/8"}
        for statement, code in [
                (deny, "AccessDenied"),
                ({**deny, "Condition": {"IpAddress": loopback}}, "AccessDenied"),
                ({**deny, "Condition": {"NotIpAddress": loopback}}, None),
                ({**deny, "Action": "s3:*"}, None)]:
            self.assertEqual(refusal(self.session, key=self.limited_key(statement)), code)

    def test_no_account_is_called_anonymous(self) -> None:
        self.assertIn("reserved", fails("s3", "user", "create", "anonymous"))

    def test_a_removed_account_leaves_neither_its_name_nor_its_key(self) -> None:
        old = new_account()
        self.put("k", GrantRead=f"id={old['user']}")
        self.assertIsNone(self.rights(old)[1])
        nacre("s3", "user", "rm", old["user"])
        self.assertIn("--reuse-name", fails("s3", "user", "create", old["user"]))
        self.assertEqual(self.rights(old), 4 * ["InvalidAccessKeyId"])
        new = nacre("s3", "user", "create", old["user"], "--reuse-name")
        self.assertIsNone(self.rights(new)[1])
        self.assertEqual(self.rights(old), 4 * ["InvalidAccessKeyId"])

    def test_a_key_that_outlived_its_account_is_refused(self) -> None:
        with serve("--pool", "orphans") as gateway:
            self.assertIn("pool 'orphans' does not exist: creating it", gateway.log.read_text())
            key = nacre("s3", "--pool", "orphans", "user", "create", "dave")
            s3 = gateway.client(key)
            s3.list_buckets()
            output("object", "omap", "clear", "orphans/users.0")
            self.assertEqual(len(nacre("s3", "--pool", "orphans", "key", "ls")), 1)
            wait_for("the refusal", lambda: refusal(s3.list_buckets) == "InvalidAccessKeyId")

    def test_large_settings_fit_side_by_side(self) -> None:
        text = policy(*({"Principal": "*", **self.allow("s3:GetObject", f"team-{at}/*")}
                        for at in range(300)))
        self.assertGreater(len(text), 32 << 10)
        tags = [{"Key": str(at), "Value": "v" * 256} for at in range(50)]
        self.ask("put_bucket_policy", Policy=text)
        self.ask("put_bucket_tagging", Tagging={"TagSet": tags})
        nacre("s3", "gc", "--now")
        self.assertEqual(self.ask("get_bucket_policy")["Policy"], text)
        self.assertEqual(self.ask("get_bucket_tagging")["TagSet"], tags)
        with serve() as fresh:
            for key, status in [("team-299/k", 200), ("team-300/k", 403)]:
                self.put(key)
                self.assertEqual(fresh.send("GET", f"/{self.bucket}/{key}")[0], status)
