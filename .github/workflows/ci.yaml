name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    # Debian has Chromium as a package, and Ubuntu only as a snap. The tests kill processes, which --init reaps.
    container:
      image: golang:1.27-bookworm
      options: --init --cap-add SYS_ADMIN --cap-add NET_ADMIN # the tests of AWS's library run in a network of their own
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build the newest release
          persist-credentials: false
      - uses: actions/cache@v5
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
            e2e/.cache
          # A cache is saved only under a new key, and the compiled code changes with each commit.
          key: ci-${{ hashFiles('**/*.sum', '**/requirements.txt', 'e2e/kafka/pom.xml') }}-${{ github.sha }}
          restore-keys: ci-${{ hashFiles('**/*.sum', '**/requirements.txt', 'e2e/kafka/pom.xml') }}-
      - uses: mamba-org/setup-micromamba@v3 # .ci/tool downloads Helm and the linters with it
        with:
          init-shell: none
      - uses: ./.github/actions/languages
      - run: .ci/run

  # README's two commands. This job has never run: macOS has only been imitated on Linux.
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - run: make demo DEMO=--once
      - run: make test
