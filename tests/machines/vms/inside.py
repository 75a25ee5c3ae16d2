"""What runs in a sandbox: the installation, or one seed."""

import argparse
from typing import NoReturn

from drill import sandbox, seeds
from drill.report import say
from drill.site import create_switch

from . import hypervisor
from .events import EVENTS
from .guest import Guest
from .install import install
from .scene import Scene
from .selftest import self_test
from .verdict import judge

KERNELS = ["6.1", "6.12", "6.12"]


def _run_seed(scene: Scene, options: argparse.Namespace) -> None:
    events = seeds.draw(options.seed, options.only, options.events or len(options.only))
    # Events that may end the seed come last, so that they displace no others.
    events.sort(key=lambda name: EVENTS[name].may_stop)
    say(f"seed {options.seed}: {', '.join(events)}")
    scene.applications.verify()
    if options.self_test:
        self_test(scene)
        judge(scene, may_stop=False)
    for index, name in enumerate(events):
        say(f"=== event {index + 1} of {len(events)}: {name}")
        EVENTS[name].happen(scene)
        if not judge(scene, EVENTS[name].may_stop):
            say(f"health stays in error, so the seed ends:\n{scene.admin.health()}")
            return
    say("the cluster has recovered from every event")


def run_inside(options: argparse.Namespace) -> NoReturn:
    sandbox.prepare(options.inside)
    for name in ("logs", "disks"):
        (sandbox.ROOT / name).mkdir()
    create_switch()
    guests = [Guest(number, options.image, kernel, options.accelerator)
              for number, kernel in enumerate(KERNELS, 1)]
    is_installed = options.state.exists()
    with seeds.recording_failure():
        if is_installed:
            hypervisor.restore(guests, options.state, memory=True)
            _run_seed(Scene(guests, options.seed), options)
        else:
            install(guests, options.image, options.deb, options.state, options.encrypt)
    seeds.finish(f"seed {options.seed}" if is_installed else "installation")
