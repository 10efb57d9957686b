# Each ecosystem gets one pull request a month, with all its updates.
#
# These are left out:
# - the Dockerfile, whose tag follows Go's patch releases;
# - e2e/kafka and bench, because the docs name the versions of Kafka and of the other proxies that were measured;
# - plugins/python, because a library names the oldest versions that it works with.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /helm/celtest, /packaging/image]
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
    groups:
      go:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
    groups:
      actions:
        patterns: ["*"]

  - package-ecosystem: pip
    directories:
      - /.ci/lint
      - /e2e/clients/chdb
      - /e2e/clients/duckdb
      - /e2e/clients/python
      - /e2e/clients/serdes
      - /e2e/testdata/readers
      - /examples/consumer-python
      - /examples/plugin-python
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
    groups:
      python:
        patterns: ["*"]

  - package-ecosystem: npm
    directory: /.ci/lint
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
    groups:
      javascript:
        patterns: ["*"]

  - package-ecosystem: maven
    directories: [/e2e/frameworks/quarkus, /e2e/logins/testdata, /examples/consumer-java, /examples/consumer-spring]
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
    groups:
      maven:
        patterns: ["*"]

  - package-ecosystem: gradle
    directory: /examples/consumer-java
    schedule:
      interval: monthly
    commit-message:
      prefix: deps
    groups:
      gradle:
        patterns: ["*"]
