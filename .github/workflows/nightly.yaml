name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch: # before a release

permissions:
  contents: read

jobs:
  test-all:
    runs-on: ubuntu-24.04
    # ci.yaml gives the reasons for this container.
    container:
      image: golang:1.27-bookworm
      options: --init --cap-add SYS_ADMIN --cap-add NET_ADMIN
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build earlier releases
          persist-credentials: false
      - uses: actions/cache@v5
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
            e2e/.cache
          key: nightly-${{ hashFiles('**/*.sum', '**/requirements.txt', 'e2e/kafka/pom.xml') }}-${{ github.sha }}
          restore-keys: nightly-${{ hashFiles('**/*.sum', '**/requirements.txt', 'e2e/kafka/pom.xml') }}-
      - uses: mamba-org/setup-micromamba@v3 # .ci/tool downloads Helm and the linters with it
        with:
          init-shell: none
      - uses: ./.github/actions/languages
      - run: git config --global --add safe.directory "$PWD"
      - run: make test-all
      - name: Build the packages of all systems
        run: make dist

  # What a visitor installs today.
  newest-go:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          check-latest: true
      - run: make test

  flaky:
    runs-on: ubuntu-24.04
    container:
      image: golang:1.27-bookworm
      options: --init --cap-add SYS_ADMIN --cap-add NET_ADMIN
    timeout-minutes: 90 # a package that hangs at the end of the search takes 15 minutes more
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: make flaky FLAKY='-time 60m'

  new-seeds:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: make new-seeds
      - uses: actions/upload-artifact@v7 # a seed repeats its plan, but not its run
        if: failure()
        with:
          name: simulation
          path: bin/simulation

  govulncheck:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm # the standard library of the published binaries
    timeout-minutes: 30
    strategy:
      fail-fast: false # a finding in one module must not hide those in the others
      matrix:
        module: [., helm/celtest, packaging/image]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: go install golang.org/x/vuln/cmd/govulncheck@v1.10.0
      - run: govulncheck -test ./... # helm/celtest has only tests
        working-directory: ${{ matrix.module }}
