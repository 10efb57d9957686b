#!/usr/bin/env bash
# Runs ackproxy in a debug container beside a sidecar or a gateway, with its image, user, settings, credentials and disk.
# The command then does not count against the memory limit of the proxy. The container stays in the pod's description.
# It needs kubectl, jq, and the right to patch pods/ephemeralcontainers.
set -euo pipefail

usage() {
  cat <<END
Usage: $0 NAMESPACE/POD COMMAND [ARGUMENT...]

Example: $0 default/billing-0 validate -c /etc/ackproxy/config.yaml --online

The exit status is that of the command, 2 for a wrong command line, or 125 if the command has no result.
The script waits for 2 minutes, or for BESIDE_TIMEOUT, such as 10m.
END
}

fail() {
  echo "${0##*/}: $1" >&2
  exit 125
}

case ${1:-} in -h | --help) usage; exit ;; esac
if [ $# -lt 2 ] || [[ ! $1 =~ ^([a-z0-9][a-z0-9-]*)/([a-z0-9][a-z0-9.-]*)$ ]]; then
  usage >&2
  exit 2
fi
namespace=${BASH_REMATCH[1]}
pod=${BASH_REMATCH[2]}
shift
for tool in kubectl jq; do
  command -v $tool > /dev/null || fail "$tool is missing: install it"
done

described=$(kubectl get --namespace "$namespace" "pod/$pod" -o json) || fail "cannot read the pod $pod in the namespace $namespace"
proxy=$(jq '.spec.initContainers[]?, .spec.containers[] | select(.name == "ackproxy")' <<< "$described")
[ -n "$proxy" ] || fail "$namespace/$pod has no container ackproxy: name a pod with a sidecar, or a gateway"

custom=$(mktemp)
trap 'rm -f "$custom"' EXIT
# Kubernetes allows no subPath in a debug container.
jq '{env, envFrom, securityContext, volumeMounts: [.volumeMounts[]? | select(.subPath or .subPathExpr | not)]}' <<< "$proxy" > "$custom"

name=beside-$(date +%s)-$RANDOM
kubectl debug --namespace "$namespace" "pod/$pod" --quiet --container "$name" --image "$(jq -r .image <<< "$proxy")" \
  --profile restricted --custom "$custom" -- /ackproxy "$@" || fail "cannot add a debug container to $namespace/$pod"

state=".status.ephemeralContainerStatuses[?(@.name=='$name')].state"
if ! kubectl wait --namespace "$namespace" "pod/$pod" --for "jsonpath={$state.terminated.exitCode}" --timeout "${BESIDE_TIMEOUT:-2m}" > /dev/null; then
  kubectl get --namespace "$namespace" "pod/$pod" -o "jsonpath={$state}{'\n'}" >&2 || true
  fail "the command has not ended, and may go on: see kubectl logs --namespace $namespace $pod -c $name"
fi
kubectl logs --namespace "$namespace" "pod/$pod" --container "$name" || fail "cannot read the output of the container $name"
status=$(kubectl get --namespace "$namespace" "pod/$pod" -o "jsonpath={$state.terminated.exitCode}") || fail "cannot read the exit status"
exit "$status"
