"""The first-year drill. docs/internals/testing.md describes it."""
