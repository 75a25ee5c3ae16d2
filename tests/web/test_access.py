"""Who can see and change what through the dashboard, over plain HTTP requests."""

import json
import os
import re
import socket
import ssl
from pathlib import Path

from dashboard import ClusterTest, Session, text_of, wait_for

ROOT = Path(__file__).parents[2]
# In an order in which each succeeds.
ACTIONS = [
    ("pool-create", dict(pool="vms", size="2", pgs="2")),
    ("pool-set", dict(pool="vms", key="quota_max_bytes", value="500M")),
    ("image-create", dict(pool="vms", name="a", size="8M")),
    ("qos-set", dict(kind="pool", name="vms", iops="500")),
    ("qos-rm", dict(kind="pool", name="vms")),
    ("image-resize", dict(image="vms/a", size="16M")),
    ("snapshot-create", dict(image="vms/a", name="s")),
    ("image-rollback", dict(snapshot="vms/a@s", confirm="vms/a@s")),
    ("schedule-add", dict(kind="image", name="rbd/base", every="1d", keep="2")),
    ("schedule-rm", dict(kind="image", name="rbd/base")),
    ("config-set", dict(who="osd", name="osd_max_backfills", value="2")),
    ("config-rm", dict(who="osd", name="osd_max_backfills")),
    ("snapshot-delete", dict(snapshot="vms/a@s", confirm="vms/a@s")),
    ("image-clone", dict(snapshot="rbd/base@gold", image="rbd/clone")),
    ("image-trash", dict(image="vms/a", confirm="vms/a")),
    ("image-restore", dict(image="vms/a", name="b")),
    ("pg-scrub", dict(pg="1.0")),
    ("pg-repair", dict(pg="1.1")),
    ("flag-set", dict(flag="noout")),
    ("mute", dict(code="OSDMAP_FLAGS", duration="1h")),
    ("unmute", dict(code="OSDMAP_FLAGS")),
    ("flag-unset", dict(flag="noout")),
    ("host-add", dict()),
    ("fs-create", dict(name="home")),
    ("s3-user-create", dict(name="team", pool="s3")),
    ("s3-key-create", dict(name="team", pool="s3")),
    ("auth-caps", dict(entity="client.web", mon="allow r", osd="allow r pool=vms")),
    ("auth-revoke", dict(entity="client.web", confirm="client.web")),
    ("pool-convert", dict(pool="vms", profile="2+1", confirm="vms")),
    ("pool-delete", dict(pool="vms", confirm="vms")),
    ("osd-reweight", dict(osd="osd.0", weight="0.9")),
    ("osd-out", dict(osd="osd.0")),
    ("osd-in", dict(osd="osd.0")),
]
# Their commands are accepted, and say that the subject named "absent" does not exist.
WITHOUT_SUBJECT = [
    ("crash-archive", dict(id="absent")),
    ("job-start", dict(job="backup/absent")),
    ("job-pause", dict(job="backup/absent")),
    ("fs-evict", dict(fs="absent", id="1", confirm="1")),
    ("s3-key-revoke", dict(key="absent", confirm="absent", pool="s3")),
    ("bucket-quota", dict(bucket="absent", size="1G", objects="5", pool="s3")),
    ("bucket-quota-remove", dict(bucket="absent", pool="s3")),
]


class Access(ClusterTest):
    def credential(self, name, *caps):
        path = f"{name}.{len(os.listdir(self.dir))}.nacre"
        self.nacre("auth", "get", f"client.{name}", "-o", path, *(f"--cap={cap}" for cap in caps))
        return f"--cluster={path}"

    def session(self, *options):
        return Session(self.link(*options), self.tls).login()

    def test_a_link_works_once_and_logging_out_ends_the_session(self):
        link = self.link()
        stranger = Session(link, self.tls)
        for path in ["", "hosts", "log", "action?do=mute", "login", "login?code=wrong"]:
            response = stranger.request(path)
            self.assertEqual(response.status, 401)
            self.assertNotIn("client.admin", response.page)
        stranger.request(f"login?{stranger.url.query}", method="HEAD")
        session = Session(link, self.tls).login()
        self.assertRegex(session.attributes, "HttpOnly; SameSite=Lax; Secure")
        self.assertEqual(stranger.request(f"login?{stranger.url.query}").status, 401)
        self.assertIn("default-src 'none'", session.request("").headers["Content-Security-Policy"])
        session.request("logout", {"a": "b"})
        self.assertEqual(session.request("").status, 401)

    def test_nothing_changes_without_session_token_and_origin(self):
        for link in [self.link(), self.local_link()[1]]:
            session = Session(link, self.tls).login()
            form = {"do": "pool-create", "pool": "forged", "token": session.token()}
            for status, values, headers in [
                (401, {}, {"Cookie": ""}),
                (403, {"token": ""}, {}),
                (403, {"token": self.session().token()}, {}),
                (403, {}, {"Origin": f"{session.url.scheme}://127.0.0.1:1"}),
                (403, {}, {"Origin": "null"}),
                (403, {}, {"Sec-Fetch-Site": "same-site"}),
                (400, {"pool": "--cluster=cluster/admin.nacre"}, {}),
            ]:
                self.assertEqual(session.request("action", form | values, headers).status, status)
            session.request(f"action?do=pool-create&pool=forged&token={form['token']}")
            large = session.request("action", None, {"Content-Length": "70000"}, "POST")
            self.assertEqual(large.status, 413)
        self.assertEqual(session.request("", None, {"Host": "rebound.example"}).status, 403)
        self.assertNotIn("forged", self.nacre("pool", "ls"))

    def test_every_action_fails_for_a_reader_and_works_for_an_operator(self):
        table = (ROOT / "mgr/web/src/actions/table.rs").read_text()
        self.assertCountEqual(re.findall(r'^    [A-Z0-9_]+ "([\w-]+)"', table, re.M),
                              [name for name, _ in ACTIONS + WITHOUT_SUBJECT])
        self.nacre("image", "create", "rbd/base", "--size", "8M")
        self.nacre("image", "snap", "create", "rbd/base@gold")
        self.nacre("config", "set", "global", "mon_allow_pool_delete", "true")
        self.credential("web", "mon=allow r")
        wait_for("clean PGs", lambda: all(
            pg["state"] == "active+clean" for pg in json.loads(self.nacre("pg", "ls", "--json"))))
        reader = self.session(self.credential("reader", "mon=allow r", "osd=allow r"))
        operator = self.session(self.credential("operator", "mon=allow *", "osd=allow *"))
        for name, values in ACTIONS:
            is_done, output = reader.act(name, **values)
            self.assertFalse(is_done, name)
            self.assertIn("client.reader", output)
            is_done, output = operator.act(name, **values)
            self.assertTrue(is_done, f"{name}: {output}")
        for name, values in WITHOUT_SUBJECT:
            is_done, output = operator.act(name, **values)
            self.assertFalse(is_done, name)
            self.assertNotIn("Usage:", output)
            self.assertIn("absent", output)
        self.assertRegex(self.nacre("audit", "--who", "client.operator"), "pool rm.*vms")
        reader.sees("images", "clone")
        reader.sees("image?name=rbd/clone", "Used 0 B Used by snapshots 0 B Parent rbd/base@gold")
        self.nacre("s3", "quota", "set", "--user", "team", "--size", "3G")
        reader.sees("buckets", "team 0% of 3 GiB")
        self.assertNotIn("action?", reader.request("pools").page)

    def test_a_viewer_sees_only_what_its_capabilities_allow(self):
        self.nacre("image", "create", "rbd/payroll", "--size", "8M")
        self.session().sees("images", "payroll")
        viewer = self.session(self.credential("outsider", "mon=allow r"))
        viewer.sees("images", "Not available")
        self.assertNotIn("payroll", viewer.request("images").page)
        self.session().sees("log?tab=audit", "payroll")
        self.assertNotIn("payroll", viewer.request("log?tab=audit").page)
        without_mon = self.credential("data", "osd=allow r")
        for options in [[], ["--local"]]:
            with self.assertRaisesRegex(AssertionError, "allow r"):
                self.link(without_mon, *options)

    def test_a_tenant_starts_in_its_namespace(self):
        self.nacre("image", "namespace", "create", "rbd/team")
        self.nacre("image", "create", "rbd/team/own-disk", "--size", "8M")
        tenant = self.credential("tenant", "mon=allow r", "osd=allow rwx pool=rbd namespace=team")
        self.session(tenant).sees("images", "own-disk")

    def test_a_dead_osd_that_is_still_marked_up_is_not_shown_as_healthy(self):
        self.nacre("osd", "set", "nodown")
        self.dev("kill", "osd.2")
        self.addCleanup(self.dev, "start", "osd.2")
        self.addCleanup(self.nacre, "osd", "unset", "nodown")
        session = self.session()
        session.sees("hosts", "osd.2 is not responding")
        session.sees("", "Margin: unknown")

    def test_revoking_ends_sessions_and_links_also_if_the_name_returns(self):
        old = self.credential("leaver", "mon=allow r")
        session, unused = self.session(old), Session(self.link(old), self.tls)
        local = Session(self.local_link(old)[1], None).login()
        session.sees("pools", "rbd")
        self.nacre("auth", "rm", "client.leaver")
        new = self.credential("leaver", "mon=allow *")
        self.assertEqual(session.request("").status, 401)
        self.assertEqual(unused.login().request("").status, 401)
        wait_for("the local dashboard to close", lambda: local.request("").status == 401)
        with self.assertRaisesRegex(AssertionError, "no monitor issued"):
            self.link(old)
        self.assertTrue(self.session(new).act("host-add")[0])

    def test_bad_parameters_get_a_page(self):
        session = self.session()
        names = "id name pool osd state page q tab kind range report".split()
        for path in ". hosts osd pools images image buckets pgs pg latency access log".split():
            for value in ["%00%ff%3Cb%3E", "9" * 30, "-1", "rbd/", "77.ffff"]:
                query = "&".join(f"{name}={value}" for name in names)
                response = session.request(f"{path.strip('.')}?{query}")
                self.assertIn(response.status, [200, 404])
                self.assertNotIn("\0", response.page)
                self.assertNotIn("panicked", text_of(response.page))

    def test_an_oversized_listing_is_refused(self):
        self.nacre("pool", "create", "tenant")
        Path(self.dir, "value").write_bytes(b"x" * 1_000_000)
        for number in range(18):
            self.nacre("object", "omap", "set", "tenant/image_directory", f"name.{number}",
                       "--file", "value")
        self.session().sees("images?pool=tenant", "more than 16 MiB")

    def test_an_own_certificate_serves_names_and_the_clusters_serves_addresses(self):
        session, name = self.session(), "storage.example"
        self.shell("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "own.key",
                   "-out", "own.crt", "-subj", "/CN=own", "-addext", f"subjectAltName=DNS:{name}")
        trust = ssl.create_default_context(cafile=f"{self.dir}/own.crt")
        # A file that is damaged later does not take the dashboard down.
        for content in ["own.crt own.key", "own.crt"]:
            self.shell("sh", "-c", f"cat {content} > cluster/mon.a/dashboard.pem")
            with socket.create_connection((session.url.hostname, session.url.port)) as stream:
                trust.wrap_socket(stream, server_hostname=name).close()
            self.assertEqual(session.request("").status, 200)

    def test_a_proxy_without_sni_or_alpn_is_not_taken_for_a_join(self):
        url = self.session().url
        with socket.create_connection((url.hostname, url.port)) as stream:
            with self.tls.wrap_socket(stream, server_hostname=url.hostname) as tls:
                tls.sendall(b"GET /icon.svg HTTP/1.0\r\n\r\n")
                self.assertIn(b" 200 ", tls.recv(100))

    def test_the_manual(self):
        page = (ROOT / "docs/operations/dashboard.md").read_text()
        blocks = [block for block in page.split("```")[1::2] if block.startswith("\n")]
        printed = self.shell("bash", "-ec", "".join(blocks))
        Session(re.findall(r"https://\S+", printed)[-1], self.tls).login().sees("", "client.viewer")
