"""A development cluster, and a dashboard session without a browser."""

import html
import http.client
import os
import re
import shutil
import ssl
import subprocess
import tempfile
import unittest
from functools import partial
from pathlib import Path
from urllib.parse import urlencode, urlsplit

import harness

TIMEOUT_S = 120

wait_for = partial(harness.wait_for, timeout_s=TIMEOUT_S, poll_s=0.3)


def text_of(page):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", page)).split())


class ClusterTest(unittest.TestCase):
    """One cluster for all tests of a class, with the pool `rbd`."""

    OPTIONS = []
    SIZE = "1G"

    @classmethod
    def setUpClass(cls):
        cls.dir = tempfile.mkdtemp()
        cls.addClassCleanup(shutil.rmtree, cls.dir)
        os.mkdir(f"{cls.dir}/bin")
        os.symlink(harness.find_binary(), f"{cls.dir}/bin/nacre")
        cls.env = {"NACRE_CLUSTER": f"{cls.dir}/cluster/admin.nacre", "HOME": cls.dir,
                   "PATH": f"{cls.dir}/bin:/usr/bin:/usr/sbin"}
        options = {"timeout_s": TIMEOUT_S, "env": cls.env, "cwd": cls.dir}
        cluster = harness.DevCluster("nacre", Path(cls.dir, "cluster"), **options)
        cls.dev, cls.nacre, cls.query = cluster.dev, cluster.admin, cluster.query
        cls.shell = staticmethod(partial(harness.run, **options))
        cls.addClassCleanup(cls.dev, "down")
        cls.dev("up", "--size", cls.SIZE, *cls.OPTIONS)
        cls.nacre("config", "set", "global", "osd_pool_default_pg_num", "4")
        cls.nacre("pool", "create", "rbd", "--pg-num", "8")
        cls.tls = ssl.create_default_context(cadata=cls.nacre("dashboard", "--ca"))

    def link(self, *options):
        return self.query("dashboard", *options)["url"]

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
