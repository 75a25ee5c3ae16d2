"""Lifecycle rules and garbage collection."""
from datetime import datetime, timedelta, timezone
from typing import Any

from gateway import Served, fails, has_health_check, nacre, output, serve, wait_for

PAST = datetime(2020, 1, 1, tzinfo=timezone.utc)


def rule(where: dict[str, Any], **actions: Any) -> dict[str, Any]:
    return {"Status": "Enabled", "Filter": where, **actions}


class Lifecycle(Served):
    def set_rules(self, *rules: dict[str, Any]) -> None:
        self.ask("put_bucket_lifecycle_configuration", LifecycleConfiguration={"Rules": rules})

    def entries(self, kind: str) -> list[str]:
        return [entry["Key"] for entry in self.ask("list_object_versions").get(kind, [])]

    def test_gc_expires_what_a_filter_selects(self) -> None:
        for key in ("logs/a", "logs2", "off/a", "young/a"):
            self.put(key)
        self.put("tagged", Tagging="kind=temporary")
        self.put("otherwise-tagged", Tagging="kind=kept")
        self.put("sized/large", bytes(50_000))
        self.put("sized/small", bytes(100))
        due = {"Expiration": {"Date": PAST}}
        self.set_rules(
            rule({"Prefix": "logs/"}, **due),
            rule({"Prefix": "off/"}, Status="Disabled", **due),
            rule({"Tag": {"Key": "kind", "Value": "temporary"}}, **due),
            rule({"And": {"Prefix": "sized/", "ObjectSizeGreaterThan": 100}}, **due),
            rule({"Prefix": "young/"}, ID="soon", Expiration={"Days": 1}))
        self.assertEqual(len(self.ask("get_bucket_lifecycle_configuration")["Rules"]), 5)
        self.assertIn('rule-id="soon"', self.ask("head_object", Key="young/a")["Expiration"])
        nacre("s3", "gc")
        self.assertEqual(
            self.keys(), ["logs2", "off/a", "otherwise-tagged", "sized/small", "young/a"])
        self.ask("delete_bucket_lifecycle")
        self.put("logs/b")
        nacre("s3", "gc")
        self.assertIn("logs/b", self.keys())

    def test_gc_goes_on_past_a_damaged_bucket_and_health_names_it(self) -> None:
        def indexes() -> set[str]:
            names = output("object", "ls", "damaged").decode().splitlines()
            return {name for name in names if name.startswith("b-")}

        key = nacre("s3", "--pool", "damaged", "user", "create", "alice")
        with serve("--pool", "damaged", "--lifecycle-day", "1") as gateway:
            self.s3, self.bucket = gateway.client(key), "later"
            self.ask("create_bucket")
            self.put("k")
            before = indexes()
            self.s3.create_bucket(Bucket="earlier")
            (index,) = indexes() - before
            output("object", "omap", "set", f"damaged/{index}", "h", "not a header")
            self.set_rules(rule({"Prefix": ""}, Expiration={"Date": PAST}))
            self.assertIn("bucket 'earlier'", fails("s3", "--pool", "damaged", "gc"))
            self.assertEqual(self.keys(), [])
            failures = wait_for(
                "the status", lambda: nacre("s3", "--pool", "damaged", "status")["gc_failures"])
            self.assertIn("bucket 'earlier'", failures[0])
            wait_for("the warning", lambda: has_health_check("S3_GC_FAILED"))

    def test_rules_that_would_be_ignored_are_refused(self) -> None:
        for code, actions in [
                ("NotImplemented", {"Transitions": [{"Days": 30, "StorageClass": "GLACIER"}]}),
                ("InvalidArgument", {"Expiration": {"Days": 0}}),
                ("InvalidArgument", {"Expiration": {"Date": PAST + timedelta(hours=1)}}),
                ("InvalidRequest", {})]:
            self.refused(code, "put_bucket_lifecycle_configuration",
                         LifecycleConfiguration={"Rules": [rule({"Prefix": ""}, **actions)]})
        self.refused("NoSuchLifecycleConfiguration", "get_bucket_lifecycle_configuration")

    def test_a_gateway_expires_versions_but_no_locked_or_current_one(self) -> None:
        self.bucket += "-locked"
        self.ask("create_bucket", ObjectLockEnabledForBucket=True)
        until = datetime.now(timezone.utc) + timedelta(days=1)
        locks = {
            "compliance": {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until},
            "governance": {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until},
            "held": {"ObjectLockLegalHoldStatus": "ON"}}
        locked = {key: self.put(f"gone/{key}", key.encode(), **lock)["VersionId"]
                  for key, lock in locks.items()}
        for at, key in enumerate(["gone/free", *3 * ["current"], *4 * ["two-more"]]):
            self.put(key, b"%d" % at)
        self.ask("upload_part", PartNumber=1, Body=bytes(50_000), **self.begin("gone/upload"))
        self.begin("upload")
        day = {"NoncurrentDays": 1}
        self.set_rules(
            rule({"Prefix": "gone/"}, Expiration={"Days": 1}, NoncurrentVersionExpiration=day,
                 AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}),
            rule({"Prefix": ""}, Expiration={"ExpiredObjectDeleteMarker": True}),
            rule({"Prefix": "current"}, NoncurrentVersionExpiration=day),
            rule({"Prefix": "two-more"},
                 NoncurrentVersionExpiration={**day, "NewerNoncurrentVersions": 2}))

        def state() -> list[list[str]]:
            uploads = [upload["Key"] for upload in self.ask("list_multipart_uploads")["Uploads"]]
            return [self.entries("Versions"), self.entries("DeleteMarkers"), uploads]

        kept = [f"gone/{key}" for key in locks]
        expected = [["current", *kept, *3 * ["two-more"]], kept, ["upload"]]
        with serve("--lifecycle-day", "1"):
            wait_for("the rules to be applied", lambda: state() == expected)
            for _ in range(2):
                last = nacre("s3", "status")["gc_complete_ms"]
                wait_for("another pass", lambda: nacre("s3", "status")["gc_complete_ms"] != last)
            self.assertEqual(state(), expected)
            self.assertEqual([self.get("current"), self.get("two-more")], [b"3", b"7"])
            for key, version in locked.items():
                self.assertEqual(self.get(f"gone/{key}", VersionId=version), key.encode())
            self.ask("put_object_legal_hold", Key="gone/held", VersionId=locked["held"],
                     LegalHold={"Status": "OFF"})
            wait_for("the released version", lambda: "gone/held" not in self.entries("Versions"))
