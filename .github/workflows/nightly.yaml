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
      image: golang:1.26-bookworm
      options: --init --cap-add SYS_ADMIN --cap-add NET_ADMIN
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build earlier releases
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
            e2e/.cache
          key: nightly-${{ hashFiles('**/*.sum', '**/requirements.txt', 'e2e/kafka/pom.xml') }}
      - uses: mamba-org/setup-micromamba@v2 # .ci/tool downloads Helm and the linters with it
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$PWD"
      - run: make test-all
      - name: Build the packages of all systems
        run: make dist
