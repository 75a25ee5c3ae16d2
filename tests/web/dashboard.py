"""A development cluster, and a dashboard session without a browser."""

import html
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import tempfile
import time
import unittest
from urllib.parse import urlencode, urlsplit

NACRE = os.environ.get("NACRE_BIN") or shutil.which("nacre")
TIMEOUT = 120


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {TIMEOUT} s for {what}")
        time.sleep(0.3)
    return result


def text_of(page):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", page)).split())


class ClusterTest(unittest.TestCase):
    """One cluster for all tests of a class, with the pool `rbd`."""

    OPTIONS = []

    @classmethod
    def setUpClass(cls):
        cls.dir = tempfile.mkdtemp()
        cls.addClassCleanup(shutil.rmtree, cls.dir)
        os.mkdir(f"{cls.dir}/bin")
        os.symlink(NACRE, f"{cls.dir}/bin/nacre")
        cls.env = {"NACRE_CLUSTER": f"{cls.dir}/cluster/admin.nacre", "HOME": cls.dir,
                   "PATH": f"{cls.dir}/bin:/usr/bin:/usr/sbin"}
        cls.addClassCleanup(cls.dev, "down")
        cls.dev("up", "--size", "1G", *cls.OPTIONS)
        cls.nacre("config", "set", "global", "osd_pool_default_pg_num", "4")
        cls.nacre("pool", "create", "rbd", "--pg-num", "8")
        cls.tls = ssl.create_default_context(cadata=cls.nacre("dashboard", "--ca"))

    @classmethod
    def shell(cls, *words):
        done = subprocess.run(words, env=cls.env, cwd=cls.dir, text=True, capture_output=True,
                              stdin=subprocess.DEVNULL, timeout=TIMEOUT)
        if done.returncode != 0:
            raise AssertionError(f"{words} failed: {done.stdout}{done.stderr}")
        return done.stdout

    @classmethod
    def nacre(cls, *words):
        return cls.shell("nacre", *words)

    @classmethod
    def dev(cls, *words):
        return cls.nacre("dev", *words, "--dir", f"{cls.dir}/cluster")

    def link(self, *options):
        return json.loads(self.nacre("dashboard", "--json", *options))["url"]

    def local_link(self, *options):
        server = subprocess.Popen(["nacre", "dashboard", "--local", *options], env=self.env,
                                  cwd=self.dir, text=True, stdout=subprocess.PIPE)
        self.addCleanup(server.communicate)
        self.addCleanup(server.kill)
        return server, server.stdout.readline().strip()


class Session:
    def __init__(self, link, tls):
        self.url, self.tls, self.cookie = urlsplit(link), tls, ""

    def request(self, path, form=None, headers=None, method=None):
        if self.url.scheme == "https":
            connection = http.client.HTTPSConnection(self.url.netloc, timeout=60, context=self.tls)
        else:
            connection = http.client.HTTPConnection(self.url.netloc, timeout=60)
        try:
            connection.request(method or ("GET" if form is None else "POST"), "/" + path,
                               form and urlencode(form), {"Cookie": self.cookie, **(headers or {})})
            response = connection.getresponse()
            response.page = response.read().decode()
            return response
        finally:
            connection.close()

    def login(self):
        response = self.request(f"login?{self.url.query}")
        assert response.status == 303, response.page
        self.cookie, self.attributes = response.headers["Set-Cookie"].split(";", 1)
        return self

    def sees(self, path, text):
        wait_for(f"{text!r} on /{path}", lambda: text in text_of(self.request(path).page))

    def token(self):
        return re.search(r'name="token" value="(\w+)"', self.request("action?do=mute").page)[1]

    def act(self, action, **values):
        """Returns whether the action succeeded, and the text of its result."""
        response = self.request("action", {"do": action, "token": self.token(), **values})
        assert response.status == 303, text_of(response.page)
        ended = wait_for(action, lambda: re.search(
            r'id="state".*?>(Done|Failed)<.*<pre.*?>(.*)</pre>',
            self.request(response.headers["Location"]).page, re.S))
        return ended[1] == "Done", html.unescape(ended[2])
