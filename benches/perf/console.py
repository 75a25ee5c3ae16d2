"""Times the console's folders in Chromium, from the click to the next frame: console.py URL KEY."""
import json
import sys

from selenium.webdriver import Chrome
from selenium.webdriver.common.by import By

from test_browser import chromium

OPEN = """
const [place, done] = arguments, began = performance.now();
const rows = () => document.querySelectorAll("tbody tr").length;
const paint = () => setTimeout(() => done([performance.now() - began, rows()]));
new MutationObserver((_, own) => (own.disconnect(), requestAnimationFrame(paint)))
    .observe(document.getElementById("content"), {childList: true});
location.hash = new URLSearchParams(place);
"""


def open_folder(browser: Chrome, prefix: str) -> float:
    ms, rows = browser.execute_async_script(OPEN, {"bucket": "many", "prefix": prefix})
    assert rows == 100, f"the folder '{prefix}' shows {rows} rows"
    return ms


def main(url: str, key: dict[str, str]) -> None:
    with chromium() as browser:
        browser.implicitly_wait(30)
        browser.get(url)
        browser.find_element(By.NAME, "key").send_keys(key["access_key"])
        browser.find_element(By.NAME, "secret").send_keys(key["secret_key"] + "\n")
        browser.find_element(By.LINK_TEXT, "many")
        rounds = [(open_folder(browser, ""), open_folder(browser, f"{n:02}/")) for n in range(100)]
    for name, times in zip(["the top folder", "a folder of keys"], map(sorted, zip(*rounds))):
        print(f"{name}: p50 {times[49]:.0f} ms, p99 {times[98]:.0f} ms")


main(sys.argv[1], json.loads(sys.argv[2]))
