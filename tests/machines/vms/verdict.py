"""The rule after each event: nothing acknowledged is lost, or health is in error and stays so."""

import time
from collections.abc import Callable

from drill.process import TIMEOUT_S, wait_for
from drill.report import say
from harness import Failure

from . import hypervisor
from .scene import Scene

POLL_S = 2
# Health gets this long to report a loss, and the error must last this long.
ERROR_S = 45


def judge(scene: Scene, may_stop: bool) -> bool:
    """Return whether the cluster has recovered. With `may_stop`, a lasting error is right too."""
    writes = {one: one.ledger.writes for one in scene.applications.workloads}
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        # The first acknowledgment may be for a write from before the event.
        stuck = [one.client.name for one, count in writes.items() if one.ledger.writes < count + 2]
        is_whole = scene.admin.is_whole()
        if is_whole and not stuck:
            break
        if may_stop and _error_stays(scene):
            return False
        if time.monotonic() > deadline:
            break
        time.sleep(POLL_S)
    problems = [f"the {name} client cannot write" for name in stuck]
    problems = problems or _failures(scene.applications.verify)
    problems += [f"{one.stem} is no longer revoked" for one in scene.revoked if scene.accepts(one)]
    if not is_whole:
        problems.append(f"the cluster is not healthy after {TIMEOUT_S:.0f} s")
    problems = problems or _failures(lambda: _compare_replicas(scene))
    if not problems:
        return True
    if may_stop:
        say(f"health must report this: {problems[0].splitlines()[0]}")
        time.sleep(ERROR_S)
        if _error_stays(scene):
            return False
    raise Failure("\n".join([*problems, scene.admin.health()]))


def _failures(check: Callable[[], None]) -> list[str]:
    try:
        check()
    except Failure as failure:
        return [str(failure)]
    return []


def _compare_replicas(scene: Scene) -> None:
    """Clients read only from primaries, so it takes a deep scrub to find an outdated replica."""
    def stamps() -> set[tuple[str, int]]:
        return {(pg["pgid"], pg["last_deep_scrub_ms"]) for pg in scene.admin.query("pg ls")}

    before = stamps()
    # Each OSD has a replica of every PG.
    osd = scene.admin.query("pg ls")[0]["acting"][0]
    scene.admin.type(f"nacre pg deep-scrub --osd osd.{osd}").check()
    wait_for("the deep scrub", lambda: not before & stamps(), POLL_S)
    wait_for("HEALTH_OK after the deep scrub", scene.admin.is_whole, POLL_S)


def _error_lasts(scene: Scene) -> bool:
    deadline = time.monotonic() + ERROR_S
    while scene.admin.health().startswith("HEALTH_ERR"):
        if time.monotonic() > deadline:
            return True
        time.sleep(POLL_S)
    return False


def _error_stays(scene: Scene) -> bool:
    """Whether health is in error for a while, and again after all machines have restarted."""
    if not _error_lasts(scene):
        return False
    hypervisor.cut_power(scene.guests)
    hypervisor.start(scene.guests)
    time.sleep(ERROR_S)
    return _error_lasts(scene)
