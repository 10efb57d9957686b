#!/usr/bin/env bash
# Prints NAMESPACE/POD for each pod that should have a sidecar and has none.
# It needs kubectl, jq, and the right to list all namespaces and pods.
set -euo pipefail

usage() {
  cat <<END
Usage: $0 [--by-variable]

Lists the pods without a sidecar that ask for one: by their label ackproxy.io/inject, or by that of their namespace.
With --by-variable, it also lists those that only have the address of Kafka in env. Use that with "ackproxy inject",
which needs no label.
END
}

case $* in
  '') by_variable=false ;;
  --by-variable) by_variable=true ;;
  -h | --help) usage; exit ;;
  *) usage >&2; exit 2 ;;
esac

# Any label but "false" counts, so that a misspelled "true" shows.
kubectl get namespaces,pods --all-namespaces -o json | jq -r --argjson by_variable $by_variable '
  def asks: (.labels["ackproxy.io/inject"] // "false") != "false";

  INDEX(.items[] | select(.kind == "Namespace").metadata; .name) as $namespaces
  | .items[]
  | select(.kind == "Pod" and (.status.phase | IN("Pending", "Running")))
  | select(all(.spec.initContainers[]?, .spec.containers[]; .name != "ackproxy"))
  | select(.metadata.labels["ackproxy.io/inject"] != "false")
  | $namespaces[.metadata.namespace] as $namespace
  | ($namespace.annotations + .metadata.annotations) as $annotations
  | ($annotations["ackproxy.io/variable"] // "KAFKA_BOOTSTRAP_SERVERS") as $variable
  | ($annotations["ackproxy.io/upstream"] or any(.spec.containers[].env[]?; .name == $variable)) as $uses_kafka
  | select((.metadata | asks) or $uses_kafka and ($by_variable or ($namespace | asks)))
  | .metadata.namespace + "/" + .metadata.name'
