#!/usr/bin/env bash
# Pushes the images and charts of "make dist" to a registry, and prints their digests as NAME=DIGEST.
# Usage: packaging/publish.sh DIST_DIRECTORY IMAGE VERSION
set -euo pipefail
tool=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/.ci/tool
cd "${1:?write the directory of make dist}"
image=${2:?write the image, without a tag} version=${3:?write the version}

sha256sum --check --quiet checksums.txt >&2

# A run that has failed halfway may be repeated, but a published version never changes.
declare -A digests
for arch in amd64 arm64; do
  digests[$arch]=$("$tool" crane digest --tarball "ackproxy_${version}_image_$arch.tar")
  if ! published=$("$tool" crane digest --platform "linux/$arch" "$image:$version" 2>&1); then
    [[ $published == *MANIFEST_UNKNOWN* || $published == *NAME_UNKNOWN* ]] && continue
    echo "Nothing was published, because the registry cannot be read: $published" >&2
    exit 1
  elif [ "$published" != "${digests[$arch]}" ]; then
    echo "Nothing was published: $image:$version exists with other contents (release a new version)" >&2
    exit 1
  fi
done

for arch in amd64 arm64; do
  "$tool" crane push "ackproxy_${version}_image_$arch.tar" "$image@${digests[$arch]}" >&2
done
"$tool" crane index append --docker-empty-base --tag "$image:$version" \
  --manifest "$image@${digests[amd64]}" --manifest "$image@${digests[arm64]}" >&2
digest=$("$tool" crane digest "$image:$version")
echo "image=$digest"

plain_http=false
[[ $image != 127.0.0.1:* ]] || plain_http=true
for chart in ackproxy ackproxy-inject; do
  "$tool" helm push "--plain-http=$plain_http" "$chart-$version.tgz" "oci://$image/charts" >&2
  digest=$("$tool" crane digest "$image/charts/$chart:$version")
  echo "$chart=$digest"
done
