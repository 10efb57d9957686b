#!/usr/bin/env bash
# Fails unless this checkout is the release of a tag, and its charts and "ackproxy inject" use the image by default.
# Usage: packaging/check-release.sh TAG IMAGE
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tag=${1:?write the tag, as in v1.2.3} image=${2:?write the image, without a tag}

refuse() {
  echo "Nothing was published: $*" >&2
  exit 1
}

release=$(sed -n 's/^const Release = "\(.*\)"$/\1/p' cmd/ackproxy/internal/cli/buildinfo/buildinfo.go)
[ "$tag" = "v$release" ] || refuse "this commit is release $release, but the tag is $tag (start the workflow for the tag v$release)"

# require_image WHO reads a manifest.
require_image() {
  local found
  found=$(sed -n 's/^[ -]*image: "\{0,1\}\([^"]*\)"\{0,1\}$/\1/p' | sort -u)
  [ "$found" = "$image:$release" ] || refuse "the default image of $1 is $found, not $image:$release" \
    "(set image.repository in the values.yaml of both charts, run make golden, and tag that commit)"
}

.ci/tool helm template helm/ackproxy --set 'brokers.ids={1},config.upstream.bootstrap={kafka:9092}' |
  require_image 'the chart ackproxy'
.ci/tool helm template helm/ackproxy-inject --kube-version 1.34 --set 'operator.enabled=true,operator.cluster.bootstrap={kafka:9092}' |
  require_image 'the chart ackproxy-inject'
# The chart's values follow the container, and have the empty image of the login proxy.
sed '/^[a-z]/{/^container:/!q}' cmd/ackproxy/internal/inject/sidecar.yaml | require_image 'ackproxy inject'
