#!/usr/bin/env bash
# Prints all documents that a query finds in OpenSearch, one on each line. A single search returns at most 10,000.
# It needs curl and jq.
set -euo pipefail

if [ $# -lt 3 ]; then
  echo "Usage: $0 URL INDEX QUERY [OPTION_FOR_CURL...]" >&2
  exit 2
fi
url=${1%/}
index=$2
query=$3
shift 3
curl=(curl --silent --show-error --fail --header 'Content-Type: application/json' --data-binary @- "$@")

page=$(jq -n --arg query "$query" '{size: 1000, sort: ["_doc"], query: {query_string: {query: $query}}}' |
  "${curl[@]}" "$url/$index/_search?scroll=5m")
while true; do
  count=$(jq 'if .timed_out or ._shards.successful < ._shards.total then error("the export is incomplete: \(._shards)") else .hits.hits | length end' <<<"$page")
  [ "$count" -gt 0 ] || break
  jq -c '.hits.hits[]' <<<"$page"
  page=$(jq '{scroll: "5m", scroll_id: ._scroll_id}' <<<"$page" | "${curl[@]}" "$url/_search/scroll")
done
