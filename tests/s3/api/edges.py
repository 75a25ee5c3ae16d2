"""Websites, and what browsers, proxies and deployment tools expect beyond the plain API."""
import contextlib
import http.client
import socket
import time
from concurrent.futures import ThreadPoolExecutor

from gateway import MIB, Served, nacre, output, serve, unique, wait_for

PUBLIC = dict(ACL="public-read")


class Edges(Served):
    options = ("--website-domain", "web.test")

    def visit(self, path, method="GET", **headers):
        with contextlib.closing(http.client.HTTPConnection(self.gateway.address)) as connection:
            connection.request(method, path, headers={"Host": f"{self.bucket}.web.test"} | headers)
            reply = connection.getresponse()
            self.assertIn("Origin", reply.headers["Vary"])
            return reply.status, reply.headers["Location"] or reply.read().decode()

    def test_a_website_has_an_index_an_error_page_and_redirects(self):
        for key in "index.html", "a b/index.html", "404.html":
            self.put(key, key.encode(), **PUBLIC)
        self.put("private"), self.put("link", WebsiteRedirectLocation="/a", **PUBLIC)
        self.assertIn("NoSuchWebsiteConfiguration", self.visit("/")[1])
        rule = dict(
            Condition=dict(KeyPrefixEquals="old/"), Redirect=dict(ReplaceKeyPrefixWith="new/")
        )
        site = dict(IndexDocument=dict(Suffix="index.html"), ErrorDocument=dict(Key="404.html"))
        self.ask("put_bucket_website", WebsiteConfiguration=site | dict(RoutingRules=[rule]))
        for path, expected in {
            "/?acl&a=%E9": (200, "index.html"),
            "/a%20b?x=1": (302, "/a%20b/?x=1"),
            "/a%20b/": (200, "a b/index.html"),
            "/private": (403, "404.html"),
            "/link": (301, "/a"),
            "/old/x": (301, f"http://{self.bucket}.web.test/new/x"),
        }.items():
            self.assertEqual(self.visit(path), expected)
        self.assertEqual(self.visit("/", Range="bytes=0-4"), (206, "index"))
        self.assertEqual(self.visit("/index.html", "DELETE")[0], 405)
        self.ask("put_bucket_acl", **PUBLIC)
        self.assertEqual(self.visit("/absent", Range="bytes=0-1"), (404, "404.html"))
        for bad in dict(RoutingRules=[rule] * 51), dict(IndexDocument=dict(Suffix="a/b")):
            self.refused("InvalidArgument", "put_bucket_website", WebsiteConfiguration=site | bad)

    def test_a_read_is_refused_only_for_what_would_change_its_answer(self):
        self.put("k", Metadata={"shade": "<blue>"}, **PUBLIC)
        self.put("p", Metadata={"a": "hidden"})
        self.ask("put_bucket_acl", **PUBLIC)
        send, idle = self.gateway.send, {"x-amz-object-lock-mode": "GOVERNANCE"}
        for query in "d587bbd6", "v2", "download", "utm_term=", "a=%E9":
            self.assertEqual(send("GET", f"/{self.bucket}/k?{query}", None, idle), (200, b"x"))
        for path in "/k?torrent", "?logging", "?start-after=k":
            self.assertEqual(send("GET", f"/{self.bucket}{path}")[0], 501)
        listing = send("GET", f"/{self.bucket}?list-type=2&metadata=true&_=1")[1].decode()
        self.assertTrue(
            "<X-Amz-Meta-Shade>&lt;blue" in listing and "hidden" not in listing, listing
        )
        self.assertEqual(
            [send("HEAD", path)[0] for path in ("/", "/minio/health/live")], [200, 200]
        )

    def test_deployment_tools_get_the_replies_that_they_match(self):
        region = dict(CreateBucketConfiguration={"LocationConstraint": "eu-central-1"})
        self.refused("BucketAlreadyOwnedByYou", "create_bucket", **region)
        self.bucket = unique("locked")
        self.ask("create_bucket", ObjectLockEnabledForBucket=True)
        self.refused("BucketAlreadyOwnedByYou", "create_bucket")
        with self.assertRaisesRegex(Exception, "An Object Lock configuration is present"):
            self.ask("put_bucket_versioning", VersioningConfiguration={"Status": "Suspended"})
        self.ask(
            "put_object_lock_configuration",
            ObjectLockConfiguration=dict(
                ObjectLockEnabled="Enabled",
                Rule={"DefaultRetention": dict(Mode="COMPLIANCE", Days=1)},
            ),
        )
        status = {"success_action_status": "201"}
        form = self.s3.generate_presigned_post(self.bucket, "k", status, [dict(status)])
        self.assertIn(f">{self.gateway.endpoint}/{self.bucket}/k<",
                      self.gateway.post(form, b"x")[1].decode())
        retention = self.ask("get_object_retention", Key="k")["Retention"]
        self.ask("put_object_retention", Key="k", Retention=retention)

    def test_an_old_link_to_a_listing_reads_no_setting(self):
        old = self.gateway.client(self.key, signature_version="s3")
        link = old.generate_presigned_url("list_objects", dict(Bucket=self.bucket))
        for more in "", "&notification", "&replication", "&website", "&encryption":
            status, _ = self.gateway.send("GET", link.removeprefix(self.gateway.endpoint) + more)
            self.assertEqual(status, 403 if more else 200)

    def test_a_refused_upload_shows_its_error(self):
        self.assertEqual(self.gateway.send("PUT", f"/{self.bucket}/k", bytes(64 * MIB))[0], 403)

    def test_an_idle_connection_outlasts_an_unfinished_request(self):
        host, port = self.gateway.address.split(":")
        idle, slow = (self.enterContext(socket.create_connection((host, port), 120)) for _ in "ab")
        for one in idle, slow, idle:
            one.sendall(b"HEAD / HTTP/1.1\r\nHost: x\r\n\r\n")
            self.assertIn(b"HTTP/1.1 ", one.recv(4096))
            if one is slow:
                time.sleep(0.5)
                slow.sendall(b"GET /")
                self.assertEqual(slow.recv(4096), b"")

    def test_a_restart_drops_no_request(self):
        self.put("k", **PUBLIC)
        path, is_done = f"/{self.bucket}/k", False

        def load(headers):
            connection = http.client.HTTPConnection(self.gateway.address)
            while not is_done:
                connection.request("GET", path, headers=headers)
                self.assertEqual(connection.getresponse().read(), b"x")
                if time.time() % 0.2 < 0.01:
                    connection.close()

        with ThreadPoolExecutor() as threads:
            loads = threads.map(load, [{}, {"Connection": "close"}] * 2)
            try:
                for _ in range(4):
                    with serve("--reuse-port", listen=self.gateway.address):
                        time.sleep(0.5)
            finally:
                is_done = True
            list(loads)

    def test_quotas_bound_open_uploads_and_show_in_metrics(self):
        self.put("k", b"abc")
        nacre("s3", "quota", "set", "--user", self.user, "--objects", "2")
        for _ in range(3):
            self.begin("u")
        self.refused("QuotaExceeded", "create_multipart_upload", Key="u")

        def values():
            lines = output("prometheus", "metrics").decode().splitlines()
            return {line.split("{")[0]: line.split()[-1] for line in lines if self.user in line}

        wanted = {"nacre_s3_bucket_bytes": "3", "nacre_s3_account_quota_objects": "2"}
        with serve():
            wait_for("the metrics", lambda: wanted.items() <= values().items())
