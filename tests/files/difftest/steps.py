"""Draws and takes the random steps of a run."""

from collections.abc import Container

from .families import ALWAYS, FAMILIES, Step
from .run import Run


class Steps:
    def __init__(self, run: Run, families: list[str], away_seconds: float) -> None:
        self.run, self.families, self.away_seconds = run, families, away_seconds
        self.taken = 0
        self.weights = dict(ALWAYS)
        for family in families:
            self.weights.update(FAMILIES[family])

    def take(self, count: int = 1, only: Container[Step] | None = None) -> None:
        steps = [step for step in self.weights if only is None or step in only]
        weights = [self.weights[step] for step in steps]
        for _ in range(count):
            step = self.run.random.choices(steps, weights)[0]
            self.taken += 1
            family = step.__module__.rpartition(".")[2]
            self.run.trace.note(f"-- step {self.taken}: {family}.{step.__name__}")
            step(self.run)
