"""The drill on separate kernels. docs/internals/testing.md describes it."""

import sys
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
sys.path += [str(REPOSITORY / "tests/harness"), str(REPOSITORY / "tests/year")]
