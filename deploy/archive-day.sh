#!/usr/bin/env bash
# Verifies one day of an audit topic, and keeps it as a compressed file. It needs ackproxy in the PATH, and GNU date.
set -euo pipefail

usage() {
  cat <<END
Usage: $0 TOPIC KEY DIRECTORY [DAY] [-- FLAG...]

Example: $0 kafka://localhost:9092/ackproxy.audit audit.pub archive 2027-01-05 -- -c reader.yaml

DAY is in UTC, and yesterday by default. The flags go to the commands that read the topic.
DIRECTORY gets DAY.jsonl.gz, and DAY.txt with the result for the topic. Such files are deleted after KEEP_DAYS, 366 by default.
The exit status is 1 if the topic or the copy does not verify.
END
}

case ${1:-} in -h | --help) usage; exit ;; esac
if [ $# -lt 3 ]; then
  usage >&2
  exit 2
fi
topic=$1
key=$2
directory=$3
shift 3
day=yesterday
if [ $# -gt 0 ] && [ "$1" != -- ]; then
  day=$1
  shift
fi
if [ "${1:-}" = -- ]; then
  shift
fi
day=$(date -u -d "$day" +%F)
period=(--since "${day}T00:00:00Z" --until "$(date -u -d "$day + 1 day" +%F)T00:00:00Z")

mkdir -p "$directory"
status=0
# A day that does not verify is kept all the same.
ackproxy audit verify --from "$topic" --key "$key" --strict "${period[@]}" "$@" > "$directory/$day.txt" 2>&1 || status=1
ackproxy audit export --from "$topic" "${period[@]}" "$@" > "$directory/$day.jsonl"
gzip -f "$directory/$day.jsonl"
ackproxy audit verify "$directory/$day.jsonl.gz" --key "$key" "${period[@]}"
find "$directory" -maxdepth 1 -name '????-??-??.*' -mtime "+${KEEP_DAYS:-366}" -delete
exit $status
