"""The settings and the step runner of the Python clients. See tests/s3/clients."""

import os
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

BUCKET = os.environ["BUCKET"]
ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
FILES = Path(os.environ["FILES"])
SMALL = (FILES / "small").read_bytes()
LARGE = (FILES / "large").read_bytes()
NAMES = (FILES / "names").read_text().splitlines()


def run(*steps: Callable[[], None]) -> None:
    """Reports each step, and exits with 1 if any has failed."""
    status = 0
    for step in steps:
        try:
            step()
            print("ok", step.__name__, flush=True)
        except Exception as error:
            line = traceback.extract_tb(error.__traceback__)[1].line
            print(f"FAILED {step.__name__}\n{error!r}\nat: {line}", flush=True)
            status = 1
    sys.exit(status)
