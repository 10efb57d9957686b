#!/usr/bin/env bash
# Pushes the images and charts of "make dist" to a registry, and prints their digests as NAME=DIGEST.
# Usage: packaging/publish.sh DIST_DIRECTORY IMAGE VERSION
set -euo pipefail
tool=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/.ci/tool
cd "${1:?write the directory of make dist}"
image=${2:?write the image, without a tag} version=${3:?write the version}

sha256sum --check --quiet checksums.txt >&2

# A run that has failed halfway may be repeated, but a published version never changes.
# is_published REFERENCE DIGEST CRANE_COMMAND… ends the script if the reference exists, and the command does not print the digest.
is_published() {
  local reference=$1 digest=$2 published
  shift 2
  if ! published=$("$tool" crane "$@" "$reference" 2>&1); then
    # A registry may deny that a new package can be read. Whoever cannot read an existing package cannot replace it.
    [[ $published =~ MANIFEST_UNKNOWN|NAME_UNKNOWN|DENIED ]] && return 1
    echo "Nothing was published, because the registry cannot be read: $published" >&2
    exit 1
  elif [[ $published != *"$digest"* ]]; then
    echo "Nothing was published: $reference exists with other contents (re-run the failed job of its run, or release a new version)" >&2
    exit 1
  fi
}

declare -A digests
for arch in amd64 arm64; do
  digests[$arch]=$("$tool" crane digest --tarball "ackproxy_${version}_image_$arch.tar")
  is_published "$image:$version" "${digests[$arch]}" digest --platform "linux/$arch" || true # another push changes nothing
done

# Helm writes the time of the file into the manifest, so another push would change a chart's digest.
charts=(ackproxy ackproxy-inject) new_charts=()
for chart in "${charts[@]}"; do
  checksum=$(sha256sum <"$chart-$version.tgz")
  is_published "$image/charts/$chart:$version" "sha256:${checksum%% *}" manifest || new_charts+=("$chart")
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
for chart in "${new_charts[@]}"; do
  "$tool" helm push "--plain-http=$plain_http" "$chart-$version.tgz" "oci://$image/charts" >&2
done
for chart in "${charts[@]}"; do
  digest=$("$tool" crane digest "$image/charts/$chart:$version")
  echo "$chart=$digest"
done
