# By hand: continues the gate, and offers its record for a maintainer to commit.
# For a tag: checks the committed record, and only then builds the packages.
name: Release
on:
  workflow_dispatch:
  push:
    tags: ["v*"]
permissions:
  contents: read

jobs:
  gate:
    if: github.event_name == 'workflow_dispatch'
    # The machine is one of docs/internals/releasing.md: Debian, root, micromamba and the three checkouts.
    runs-on: [self-hosted, nacre-gate]
    timeout-minutes: 1200
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: ./x release
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: record
          path: tests/gate/record.txt

  packages:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container: rust:1.100-bookworm
    env:
      CARGO_TARGET_DIR: /target
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: ./x release --status
      - run: ./x package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            /target/tarball/*.tar.gz*
            /target/debian/*.deb*
          if-no-files-found: error
