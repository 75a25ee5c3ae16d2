"""Runs the commands of the guides to websites, events and single sign-on as they are written."""
import os
import shlex
import shutil
import unittest
from pathlib import Path

import harness
from events import Receiver
from gateway import NACRE, nacre, serve, wait_for
from issuer import Issuer

ROOT = Path(__file__).parents[3]


def blocks(page):
    return [block for block in (ROOT / page).read_text().split("```")[1::2] if block[0] == "\n"]


@unittest.skipUnless(shutil.which("aws"), "the AWS CLI is not installed")
class Guides(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.key = nacre("s3", "user", "create", "alice")
        options = shlex.split(blocks("docs/guide/s3-websites.md")[0].partition(":7481")[2])
        cls.gateway = cls.enterClassContext(serve(*options))

    def shell(self, script):
        functions = f"""nacre() {{ {shlex.quote(NACRE)} "$@"; }}; kubectl() {{ cat cluster.jwks; }}
            aws() {{ command aws --endpoint-url {self.gateway.endpoint} "$@"; }}
        """
        key = dict(AWS_ACCESS_KEY_ID=self.key["access_key"], AWS_DEFAULT_REGION="us-east-1",
                   AWS_SECRET_ACCESS_KEY=self.key["secret_key"])
        script = script.replace("127.0.0.1:7481", self.gateway.address)
        return harness.run("bash", "-ec", functions + script, timeout_s=180, env=os.environ | key)

    def test_websites(self):
        Path("public").mkdir()
        Path("public/index.html").write_text("Welcome")
        self.assertIn("Welcome", self.shell(blocks("docs/guide/s3-websites.md")[1]))

    def test_events(self):
        s3, receiver = self.gateway.client(self.key), Receiver("alice")
        s3.create_bucket(Bucket="photos")
        own = f"http://127.0.0.1:{receiver.server_port}/ --token-file token"
        script = "".join(blocks("docs/guide/s3-events.md"))
        self.shell(script.replace("https://hooks.example.com/s3", own))
        s3.put_object(Bucket="photos", Key="a.jpg")
        wait_for("the event", lambda: receiver.events() == [("a.jpg", "Put")])

    def test_service_accounts(self):
        issuer = Issuer("https://kubernetes.default.svc.cluster.local", "cluster")
        self.shell("".join(blocks("docs/guide/s3-sso.md")[:2]))
        reply = self.gateway.client(self.key, "sts").assume_role_with_web_identity(
            RoleArn="arn:aws:iam::alice:role/app", RoleSessionName="pod",
            WebIdentityToken=issuer.token(sub="system:serviceaccount:shop:app"))
        self.assertIn("assumed-role/app/pod", reply["AssumedRoleUser"]["Arn"])
