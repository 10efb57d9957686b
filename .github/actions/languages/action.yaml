name: Languages
description: Puts the Python, JDK, Node.js and Maven that .ci/install asks for into PATH. Needs micromamba.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        # ClickHouse needs an older Python. A later entry comes first in PATH.
        micromamba create -q -y -p "$RUNNER_TEMP/chdb" -c conda-forge "python=$(cat e2e/clients/chdb/.python-version)"
        echo "$RUNNER_TEMP/chdb/bin" >>"$GITHUB_PATH"
        prefix=$RUNNER_TEMP/languages
        micromamba create -q -y -p "$prefix" -c conda-forge python=3.15 openjdk=25 nodejs=26 maven
        echo "$prefix/bin" >>"$GITHUB_PATH"
        # The Maven of conda-forge is too old, so it only downloads the newer one.
        PATH=$prefix/bin:$PATH mvn -q -B dependency:copy -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$prefix"
        tar -xzf "$prefix/apache-maven-3.10.3-bin.tar.gz" -C "$prefix"
        echo "$prefix/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
