"""The operator, who types only commands that the product has printed."""

import re
from collections.abc import Mapping, Sequence

from harness import Result

from .host import Host
from .report import fault
from .site import Site

PLACEHOLDER = re.compile(r"\b[A-Z]+(?:=[A-Z]+)?\b")
CONFIRMATION = "--yes-i-really-mean-it"
# Never typed: no event justifies losing data.
DATA_LOSS = "--destroy-last-copy"


def commands_in(text: str) -> list[str]:
    """The commands in a text: between backticks, or from `nacre` to the end of a line."""
    found = re.findall(r"`(nacre [^`]+)`", text)
    found += re.findall(r"(?:^ +|: )(nacre [^`\n]+)$", text, re.M)
    return [command.split(" # ")[0].replace("...", "").strip() for command in found]


def fill(command: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders that have a value."""
    return PLACEHOLDER.sub(lambda word: values.get(word.group(), word.group()), command)


def choose(text: str, wanted: Sequence[str], values: Mapping[str, str]) -> str | None:
    """The shortest command in `text` that is a wanted one, perhaps with further options."""
    patterns = "|".join(re.escape(fill(one, values)) for one in wanted)
    complete = [fill(command, values) for command in commands_in(text)
                if set(PLACEHOLDER.findall(command)) <= values.keys()]
    fitting = [command for command in complete
               if re.fullmatch(f"({patterns})( --.*)?", command) and DATA_LOSS not in command]
    return min(fitting, key=len) if fitting else None


class Operator:
    """Reads health and explain during one event, and what the commands from them print."""

    def __init__(self, site: Site, event: str) -> None:
        self._site = site
        self._event = event
        self._read = ""

    def consult(self) -> None:
        """Read `nacre health detail`, and the `nacre explain` commands that it points to."""
        console = self._site.console()
        health = console.attempt("nacre --timeout 10 health detail")
        self._read += health.text
        # Without a reply from health, the troubleshooting page says to ask this.
        questions = {"nacre explain mon"} if health.status != 0 else set()
        for finding in re.split(r"^\[", health.stdout, flags=re.M):
            for command in commands_in(finding):
                if command.startswith("nacre explain"):
                    osds = set(re.findall(r"\bosd\.(\d+)", finding))
                    pgs = re.findall(r"\bpg (\d+\.\w+)", finding)[:1]
                    questions |= {fill(command, {"N": osd}) for osd in osds}
                    questions |= {fill(command, {"PG": pg}) for pg in pgs} | {command}
        for question in sorted(questions):
            if not PLACEHOLDER.search(question):
                self._read += f"$ {question}\n{console.attempt(question).text}"

    def attempt(self, host: Host, *wanted: str, **values: str) -> Result:
        """Type a wanted command as it was printed, and confirm it if it asks for that.

        If none was printed, that is a fault. The first is then typed, so that the drill can go on.
        """
        if choose(self._read, wanted, values) is None:
            self.consult()
        command = choose(self._read, wanted, values)
        if command is None:
            fault(f"{self._event}: neither health nor explain prints `{wanted[0]}`", self._read)
            command = fill(wanted[0], values)
            self._read += f"\n`{wanted[0]}`\n"
        result = host.type(command)
        if result.status != 0 and f"repeat with {CONFIRMATION}" in result.text:
            result = host.type(f"{command} {CONFIRMATION}")
        self._read += result.text
        return result

    def type(self, host: Host, *wanted: str, **values: str) -> str:
        """Like `attempt`, for a command that must succeed."""
        return self.attempt(host, *wanted, **values).check()
