"""Running programs and waiting for conditions, with the drill's time limit."""

from collections.abc import Callable
from functools import partial

import harness

# Ends a wait that would never end. It is not a promise of the product, so it is generous.
TIMEOUT_S = 240.0
POLL_S = 1.0

attempt = partial(harness.attempt, timeout_s=TIMEOUT_S)
run = partial(harness.run, timeout_s=TIMEOUT_S)


def wait_for(what: str, holds: Callable[[], object], poll_s: float = POLL_S) -> None:
    harness.wait_for(what, holds, timeout_s=TIMEOUT_S, poll_s=poll_s)
