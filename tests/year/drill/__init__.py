"""The first-year drill. docs/internals/testing.md describes it."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "harness"))
