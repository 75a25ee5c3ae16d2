"""The differential test of the file system. docs/internals/testing.md describes it."""


class Failure(Exception):
    """The file system broke its contract."""
