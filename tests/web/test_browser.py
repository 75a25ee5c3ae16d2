"""The dashboard in Chromium."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from urllib.parse import quote, urljoin

from selenium import webdriver
from selenium.webdriver import ActionChains, Keys
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By

from dashboard import ClusterTest, wait_for

HOSTILE = "<img src=x onerror=document.title=1>'\"&amp;"
# Each page, with text that only its data can supply.
PAGES = {
    ".": "of 3 in quorum",
    "hosts": "leader",
    "osd?id=0": "127.0.0.1:",
    "pools": "files.meta",
    "images": HOSTILE,
    f"image?name=rbd/{quote(HOSTILE)}": "monday",
    "filesystems": "files.data",
    "buckets": "backups",
    "schedules": HOSTILE,
    "settings": "osd_pool_default_pg_num for global",
    "pgs": "1.7",
    "pg?id=1.0": "active",
    "latency?pool=rbd": "Median",
    "access": "mon=allow *",
    "log": "osd pool create",
    "log?tab=audit": "osd pool create",
    "log?tab=crashes": "No crash reports",
    f"action?do=image-trash&image=rbd/{quote(HOSTILE)}": "nacre image trash mv 'rbd/<img",
}


def chromium():
    options = webdriver.ChromeOptions()
    options.binary_location = "/usr/bin/chromium"
    # test_access.py verifies the certificate.
    options.accept_insecure_certs = True
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    for flag in ["headless", "no-sandbox", "no-proxy-server", "disable-dev-shm-usage",
                 "disable-gpu", "disable-background-networking", "disable-component-update",
                 "host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]:
        options.add_argument(f"--{flag}")
    options.ignore_local_proxy_environment_variables()
    return webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options)


class Browser(ClusterTest):
    OPTIONS = ["--mons", "3", "--fs"]

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.nacre("image", "create", f"rbd/{HOSTILE}", "--size", "16M")
        cls.nacre("image", "snap", "create", f"rbd/{HOSTILE}@monday")
        cls.nacre("s3", "user", "create", "backups")
        cls.nacre("schedule", "add", f"--image=rbd/{HOSTILE}", "--every=4w", "--keep=1")
        cls.browser = chromium()
        cls.browser.set_script_timeout(120)
        cls.addClassCleanup(cls.browser.quit)

    def setUp(self):
        self.emulate(1280, "light")
        self.login(self.link())

    def login(self, link):
        self.base = link
        self.browser.get(link)
        self.sees("client.admin")

    def open(self, path):
        self.browser.get(urljoin(self.base, path))

    def script(self, expression):
        return self.browser.execute_script(f"return {expression}")

    def text(self, selector="body"):
        return self.script(f"document.querySelector({json.dumps(selector)})?.innerText ?? ''")

    def sees(self, text, selector="body"):
        try:
            wait_for(repr(text), lambda: text in self.text(selector))
        except AssertionError as error:
            self.fail(f"{error} in {self.browser.current_url}:\n{self.text()}")

    def emulate(self, width, scheme):
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", dict(
            width=width, height=900, deviceScaleFactor=1, mobile=False))
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia", dict(
            features=[dict(name="prefers-color-scheme", value=scheme)]))

    def press(self, *keys):
        ActionChains(self.browser).send_keys(*keys).perform()

    def tab_to(self, name):
        for _ in range(60):
            self.press(Keys.TAB)
            if self.script("document.activeElement.name || document.activeElement.text") == name:
                style = self.script("getComputedStyle(document.activeElement).outlineStyle")
                return self.assertEqual(style, "solid")
        self.fail(f"the Tab key does not reach {name}")

    def test_a_sorted_table_keeps_its_order(self):
        self.open("pools")
        self.sees("files.meta")
        for _ in range(2):
            self.browser.find_element(By.CSS_SELECTOR, "th button").click()
        self.nacre("pool", "create", "zebra")
        self.sees("zebra")
        names = self.script("[...document.querySelector('tbody').rows].map(row => row.innerText)")
        self.assertEqual(names[:-1], sorted(names[:-1], reverse=True))
        self.assertIn("zebra", names[-1])

    def check_looks(self, name):
        for width, scheme in [(320, "dark"), (320, "light"), (1280, "dark"), (1280, "light")]:
            with self.subTest(page=name, width=width, scheme=scheme):
                self.emulate(width, scheme)
                if folder := os.environ.get("SCREENSHOTS"):
                    file = re.sub(r"\W", "-", name)[:20]
                    self.browser.save_screenshot(f"{folder}/{width}-{scheme}-{file}.png")
                self.assertLessEqual(self.script("document.documentElement.scrollWidth"), width)
                colour = self.script("getComputedStyle(document.body).backgroundColor")
                self.assertEqual(int(re.search(r"\d+", colour)[0]) < 128, scheme == "dark")
                if axe := os.environ.get("AXE"):
                    if not self.script("'axe' in window"):
                        self.browser.execute_script(Path(axe).read_text())
                    self.assertEqual(self.script("""axe.run().then(all => all.violations.map(
                        one => [one.id, one.nodes[0].html, one.nodes[0].failureSummary]))"""), [])

    def test_every_page(self):
        def has_samples():
            self.nacre("image", "bench", f"rbd/{HOSTILE}", "--rw", "randwrite", "--seconds", "1")
            return json.loads(self.nacre("why-slow", "rbd", "--json"))["writes"]
        wait_for("sampled writes", has_samples)
        self.browser.get_log("browser")
        for path, text in PAGES.items():
            self.open(path)
            self.sees(text, "main")
            self.assertEqual(self.script("document.querySelectorAll('main img').length"), 0)
            self.check_looks(path)
            if command := self.text(".heading code"):
                self.shell("sh", "-c", command)
        errors = self.browser.get_log("browser")
        self.assertEqual([error for error in errors if error["source"] != "network"], [])
        self.browser.find_element(By.CSS_SELECTOR, ".account button").click()
        self.sees("Log in with a link")
        self.check_looks("login")

    def test_an_action_by_keyboard_and_its_command_in_a_shell(self):
        self.tab_to("Images")
        self.press(Keys.ENTER)
        self.sees("Create image")
        self.tab_to("Create image")
        self.press(Keys.ENTER)
        self.sees("Equivalent command")
        self.tab_to("name")
        self.press("it's $new", Keys.TAB, "24M")
        self.sees("--size=24M", "#preview code")
        command = self.text("#preview code")
        self.press(Keys.ENTER)
        self.sees("Done", "#state")
        self.check_looks("result")
        self.tab_to("Continue")
        self.press(Keys.ENTER)
        self.sees("it's $new", "table")
        listed = self.nacre("image", "ls", "rbd")
        self.nacre("image", "rm", "rbd/it's $new")
        self.shell("sh", "-c", command)
        self.assertEqual(self.nacre("image", "ls", "rbd"), listed)

    def test_a_killed_osd_appears_while_the_user_types(self):
        self.open("hosts")
        self.sees("all up and in")
        self.tab_to("q")
        self.press("half typ")
        self.dev("kill", "osd.1")
        self.addCleanup(self.dev, "start", "osd.1")
        self.sees("osd.1", ".disk.bad")
        self.sees("Warning", "#health")
        self.press("ed")
        self.assertEqual(self.script("document.activeElement.value"), "half typed")
        self.check_looks("hosts down")
        self.open(".")
        self.sees("Cause", "#OSD_DOWN")
        self.sees("Fix", "#OSD_DOWN")
        self.check_looks("findings")

    def test_a_new_login_without_a_quorum(self):
        for mon in ["mon.a", "mon.b"]:
            self.dev("kill", mon)
            self.addCleanup(self.dev, "start", mon)
        for link in [self.link(), self.local_link()[1]]:
            self.login(link)
            self.sees("mon.b", ".finding")
            self.assertEqual(self.text("#health"), "Unknown")
            self.sees("osd.2", ".hosts")
            self.assertEqual(self.script("document.querySelectorAll('.disk.good').length"), 0)
            self.check_looks("no quorum")
            for path in ["pools", "images", "filesystems", "access", "log"]:
                self.open(path)
                self.sees(PAGES[path], "main")

    def test_a_page_whose_server_is_gone_says_so(self):
        server, link = self.local_link()
        self.login(link)
        self.sees("in quorum")
        server.kill()
        self.sees("Reconnecting", "#offline")
        self.assertEqual(self.text("#health"), "Unknown")

    def test_the_password_form_of_a_pod(self):
        pod = Path(self.dir, "pod")
        (pod / "run").mkdir(parents=True)
        shutil.copy(self.env["NACRE_CLUSTER"], pod / "keyring.nacre")
        (pod / "password").write_text(HOSTILE)
        options = "--ip 127.0.0.1 --port 0 --secret-dir . --run-dir run --password-file password"
        server = subprocess.Popen(["nacre", "pod", "dashboard", *options.split()], env=self.env,
                                  cwd=pod, text=True, stderr=subprocess.PIPE)
        self.addCleanup(server.communicate)
        self.addCleanup(server.kill)
        address = next(line for line in server.stderr if "serving" in line).split()[-1]
        self.browser.get(f"http://{address}/")
        for password, text in [("wrong", "Wrong password"), (HOSTILE, "in quorum")]:
            self.browser.find_element(By.NAME, "password").send_keys(password, Keys.ENTER)
            self.sees(text)
