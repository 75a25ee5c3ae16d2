"""The administrator's machine. It is outside the guests, like the clients, to save CPU time."""

import json
from typing import Any

from drill.health import summarize
from drill.process import attempt
from drill.report import elapsed_s, say
from drill.sandbox import ROOT
from harness import Result

from .guest import Guest

CREDENTIAL = ROOT / "admin.nacre"


class Workstation:
    def __init__(self, first: Guest) -> None:
        CREDENTIAL.touch(0o600)
        CREDENTIAL.write_text(first.run("cat /etc/nacre/admin.nacre"))
        self._summary = ""

    def attempt(self, line: str) -> Result:
        return attempt("env", f"NACRE_CLUSTER={CREDENTIAL}", "sh", "-c", line, label=line)

    def type(self, line: str) -> Result:
        say(f"# {line}")
        return self.attempt(line)

    def query(self, command: str) -> Any:
        return json.loads(self.attempt(f"nacre --json --timeout 120 {command}").check())

    def health(self) -> str:
        """Return the text of `nacre health detail`, and log its changes."""
        text = self.attempt("nacre --timeout 20 health detail").text
        if summarize(text) != self._summary:
            self._summary = summarize(text)
            say(f"health: {self._summary}")
            with (ROOT / "logs/health.log").open("a") as log:
                log.write(f"--- {elapsed_s():.1f}\n{text}")
        return text

    def is_whole(self) -> bool:
        """Whether health is OK, and each PG is clean with three replicas."""
        return self.health().startswith("HEALTH_OK") and all(
            {"active", "clean"} <= set(pg["state"].split("+")) and len(pg["acting"]) == 3
            for pg in self.query("pg ls"))
