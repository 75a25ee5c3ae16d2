"""What an event acts on: the guests, the clients and the credentials."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

from drill.clients.applications import Applications
from drill.process import wait_for
from drill.sandbox import ROOT

from .guest import Guest
from .workstation import Workstation

# Between checks the clients write this rarely, which leaves emulated guests the CPU time to boot.
CALM_PERIOD_S = 8


class Scene:
    def __init__(self, guests: list[Guest], seed: int) -> None:
        self.guests = guests
        self.random = Random(f"{seed} events")
        self.admin = Workstation(guests[0])
        wait_for("a healthy cluster", self.admin.is_whole)
        self.applications = Applications(self.admin, seed, CALM_PERIOD_S)
        self.revoked: list[Path] = []

    def pick(self, count: int | None = None) -> list[Guest]:
        """Draw guests, by default any number from one to all."""
        return self.random.sample(self.guests, count or self.random.randint(1, len(self.guests)))

    def accepts(self, credential: Path) -> bool:
        return self.admin.attempt(f"nacre --cluster {credential} --timeout 10 osd dump").status == 0

    @contextmanager
    def then_change(self) -> Iterator[None]:
        """After the block, write data and revoke a credential that was valid before it."""
        name = f"client.gone{len(self.revoked)}"
        credential = ROOT / f"{name}.nacre"
        self.admin.type(f"nacre auth get {name} --cap 'mon=allow r' -o {credential}").check()
        wait_for("a new credential to work", lambda: self.accepts(credential))
        yield
        self.applications.wait_for_writes()
        self.admin.type(f"nacre auth rm {name}").check()
        self.revoked.append(credential)
