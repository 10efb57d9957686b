#!/bin/sh
# Writes the completions and the charts of version $1 into bin/packaging. GoReleaser needs dist/ to be empty.
set -eu
out=bin/packaging
rm -rf $out
mkdir -p $out/completions
CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w' -o $out/ackproxy ./cmd/ackproxy
for shell in bash zsh fish; do
  $out/ackproxy completion $shell >$out/completions/ackproxy.$shell
done
$out/ackproxy completion powershell >$out/completions/ackproxy.ps1
.ci/tool helm package --version "$1" --app-version "$1" --destination $out helm/ackproxy helm/ackproxy-inject
