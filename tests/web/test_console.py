"""The S3 console in Chromium. With `dex` in PATH, users also sign in through that provider.

CONSOLE_UPLOAD_MIB sets the size of the upload.
"""

import hashlib
import json
import os
import shutil
import socket
import unittest
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import boto3
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.common.by import By

import harness
import test_browser
from dashboard import ClusterTest, wait_for
from test_access import ROOT
from test_browser import HOSTILE, chromium

UPLOAD_MIB = int(os.environ.get("CONSOLE_UPLOAD_MIB", 40))
needs_dex = unittest.skipUnless(shutil.which("dex"), "dex is not installed")


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def last_command(page, replacements):
    words = (ROOT / page).read_text().split("```")[-2].replace("\\\n", "").split()
    return [replacements.get(word, word) for word in words]


def listens(address):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(address.split(":")[1]))) == 0


class Console(ClusterTest):
    SIZE = f"{1024 + 2 * UPLOAD_MIB}M"
    script, text = test_browser.Browser.script, test_browser.Browser.text
    sees = test_browser.Browser.sees

    @classmethod
    def start(cls, address, *words):
        process = harness.spawn(Path(cls.dir, f"{address}.log"), *words, env=cls.env)
        cls.addClassCleanup(lambda: (process.kill(), process.wait()))
        wait_for(words[0], lambda: listens(address))

    @classmethod
    def client(cls, account, service="s3"):
        key = cls.keys[account]
        return boto3.client(service, "us-east-1", endpoint_url=f"http://{cls.endpoint}",
                            aws_access_key_id=key["access_key"],
                            aws_secret_access_key=key["secret_key"])

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.keys = {name: cls.query("s3", "user", "create", name) for name in ("team", "rival")}
        cls.endpoint, console = free_address(), free_address()
        addresses = {"127.0.0.1:7481": cls.endpoint, "127.0.0.1:7482": console}
        cls.start(console, *last_command("docs/guide/s3-console.md", addresses))
        cls.url, cls.s3 = f"http://{console}/", cls.client("team")
        cls.client("rival").create_bucket(Bucket="secrets")
        cls.dashboard = cls.link(cls).split("/login")[0]
        cls.browser = chromium()
        cls.addClassCleanup(cls.browser.quit)
        cls.browser.set_window_size(1280, 900)
        if shutil.which("dex"):
            cls.start_dex(free_address())

    @classmethod
    def start_dex(cls, address):
        """Its test connector signs in one user of the group `authors`."""
        cls.issuer = f"http://{address}"
        secret, file = Path(cls.dir, "secret"), Path(cls.dir, "dex")
        secret.write_text("s+cr=t")
        file.write_text(json.dumps(dict(
            issuer=cls.issuer, storage=dict(type="memory"), web=dict(http=address),
            oauth2=dict(skipApprovalScreen=True),
            connectors=[dict(type="mockCallback", id="test", name="Test")],
            staticClients=[dict(id="nacre", name="Nacre", secret=secret.read_text(),
                                redirectURIs=[cls.url, f"{cls.dashboard}/openid"])])))
        cls.start(address, shutil.which("dex"), "serve", file)
        own = {"https://sso.example.com": cls.issuer, "secret": str(secret)}
        cls.nacre(*last_command("docs/guide/s3-sso.md", own)[1:])
        for account, group in ("team", "authors"), ("rival", "others"):
            iam = cls.client(account, "iam")
            made = iam.create_open_id_connect_provider(
                Url=cls.issuer, ClientIDList=["nacre"], ThumbprintList=[])
            iam.create_role(RoleName="staff", AssumeRolePolicyDocument=json.dumps({"Statement": {
                "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
                "Principal": {"Federated": made["OpenIDConnectProviderArn"]},
                "Condition": {"StringEquals": {f"{address}:groups": group}}}}))
            iam.attach_role_policy(RoleName="staff",
                                   PolicyArn="arn:aws:iam::aws:policy/AmazonS3FullAccess")

    def setUp(self):
        self.browser.get(self.url)
        self.script("sessionStorage.clear()")
        self.browser.get(self.url)

    def find(self, path):
        return wait_for(path, lambda: self.browser.find_elements(By.XPATH, path))[0]

    def click(self, label, within=""):
        try:
            self.find(f"{within}//*[self::a or self::button][starts-with(., '{label}')]").click()
        except StaleElementReferenceException:
            self.click(label, within)

    def fill(self, name, text):
        self.find(f"//*[@name='{name}']").send_keys(text)

    def sign_in(self):
        self.fill("key", self.keys["team"]["access_key"])
        self.fill("secret", self.keys["team"]["secret_key"] + "\n")
        self.sees("Create bucket")

    def share(self):
        self.click("Share"), self.click("Create link")
        link = self.find("//dialog//input").get_attribute("value")
        self.click("Close")
        return link

    def photograph(self, name):
        if "SCREENSHOTS" in os.environ:
            self.browser.save_screenshot(f"{os.environ['SCREENSHOTS']}/console-{name}.png")

    def test_a_user_uploads_shares_deletes_and_restores(self):
        if shutil.which("dex"):
            self.click("Sign in with")
            self.sees("staff in team")
            self.assertNotIn("rival", self.text())
            self.click("staff in team")
        else:
            self.sign_in()
        self.click("Create bucket"), self.fill("bucket", "films\n")
        self.click("Settings"), self.click("Keep versions")
        self.sees("can be restored")
        self.click("films/")
        self.sees("Drop files")
        file = Path(self.dir, "a film+ü.bin")
        file.write_bytes(os.urandom(UPLOAD_MIB << 20))
        self.script("window.steps = [], new MutationObserver(all => "
                    "steps.push(all[0].target.position))"
                    ".observe(uploads, {subtree: true, attributeFilter: ['value']})")
        for kind in "dragEnter", "dragOver", "drop":
            self.browser.execute_cdp_cmd(
                "Input.dispatchDragEvent",
                dict(
                    type=kind,
                    x=600,
                    y=400,
                    data=dict(items=[], files=[str(file)], dragOperationsMask=1),
                ),
            )
        self.sees(file.name, "table")
        self.assertTrue(any(0 < step < 1 for step in self.script("steps")))
        self.photograph("folder")
        link = self.share()
        self.click("Delete"), self.click("Delete", "//dialog")
        self.sees("Nothing is here")
        self.assertRaisesRegex(HTTPError, "404", urlopen, link)
        self.click("Show deleted"), self.click("Restore")
        self.sees("Download")
        self.assertEqual(hashlib.file_digest(urlopen(link), "md5").digest(),
                         hashlib.md5(file.read_bytes()).digest())
        self.click("Buckets")
        self.sees("films", "table")
        self.assertNotIn("secrets", self.text())
        self.fill("path", "secrets\n")
        self.sees("is not allowed")

    def test_names_stay_text_and_no_object_is_rendered(self):
        self.s3.create_bucket(Bucket="pages")
        self.s3.put_bucket_versioning(Bucket="pages", VersioningConfiguration={"Status": "Enabled"})
        page = dict(
            Bucket="pages", ContentType="text/html", ACL="public-read", Metadata={"a": HOSTILE}
        )
        for key, body in ("page", "x"), (f"../{HOSTILE}", "old"), (f"../{HOSTILE}", "newer"):
            self.s3.put_object(Key=key, Body=body, **page)
        self.sign_in()
        self.click("pages"), self.click("../"), self.click("<img")
        self.sees(HOSTILE, "pre")
        self.assertEqual(self.script("document.querySelectorAll('main img').length"), 0)
        self.click("Restore")
        self.sees("3 B", "tbody tr")
        self.photograph("object")
        self.assertEqual(urlopen(self.share()).read(), b"old")
        self.assertRaisesRegex(HTTPError, "403", urlopen, f"{self.url}pages/page")
        bearer = {"Authorization": self.script(
            "'Bearer ' + JSON.parse(sessionStorage.session).bearer")}
        headers = urlopen(Request(f"{self.url}pages/page", headers=bearer)).headers
        self.assertEqual(headers["Content-Disposition"], "attachment")
        self.assertIn("sandbox", headers["Content-Security-Policy"])
        self.click("pages/"), self.click("Delete", "//tr[contains(., '../')]")
        self.fill("word", "delete\n")
        wait_for(
            "the folder to go", lambda: len(self.s3.list_objects(Bucket="pages")["Contents"]) == 1
        )
        self.assertEqual(self.s3.get_object(Bucket="pages", Key="page")["Body"].read(), b"x")

    def test_settings_and_keys_are_edited(self):
        self.s3.create_bucket(Bucket="rules")
        self.sign_in()
        self.click("rules"), self.click("Settings")
        for name, said in dict(policy="Invalid principal", lifecycle="Saved", cors="Saved").items():
            card = f"//div[textarea/@name='{name}']"
            self.click("Insert", card), self.click("Save", card)
            self.find(f"{card}//output[starts-with(., '{said}')]")
        self.photograph("settings")
        self.assertEqual(len(self.s3.get_bucket_cors(Bucket="rules")["CORSRules"]), 1)
        self.click("Access keys"), self.click("Create key"), self.fill("Label", HOSTILE + "\n")
        self.click("Close")
        self.sees(HOSTILE, "table")
        self.click("Revoke", "//tr[contains(., 'onerror')]"), self.click("Revoke", "//dialog")
        wait_for("the key to go", lambda: len(self.query("s3", "key", "ls", "team")) == 1)
        self.browser.get(self.link())
        self.click("Gateways")
        self.sees(self.url.rstrip("/"))
        self.click("Log out")

    @needs_dex
    def test_the_dashboard_admits_the_users_that_its_file_names(self):
        self.nacre("auth", "get", "client.viewer", "--cap", "mon=allow r", "-o", "viewer.nacre")
        for group, said in ("authors", "client.viewer"), ("others", "has no role"):
            Path(self.dir, "cluster/mon.a/dashboard-openid.toml").write_text(f"""
                issuer = "{self.issuer}"
                client_id = "nacre"
                client_secret = "s+cr=t"
                scopes = ["groups"]
                url = "{self.dashboard}"
                role = [{{claim = "groups", value = "{group}", entity = "client.viewer"}}]""")
            self.browser.get(self.dashboard)
            self.click("Log in with single")
            self.sees(said)
