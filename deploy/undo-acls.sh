#!/usr/bin/env bash
# Prints the commands that undo a script of "ackproxy acls", and changes nothing. Each ACL gets a line of its own, so
# that you can delete the lines of the ACLs that existed before.
set -euo pipefail

if [ $# -ne 2 ] || [ ! -r "$1" ]; then
  echo 'Usage: undo-acls.sh SCRIPT SUPER_USER_PROPERTIES' >&2
  exit 2
fi
script=$1 properties=$2

# The shell reads the script's quotes below, so any other command in it would really run.
if grep -nvE '^(#|$|kafka-acls\.sh .* --add )' "$script" >&2; then
  echo "$script: these lines are not from ackproxy acls (remove them, or print the script again)" >&2
  exit 2
fi

kafka-acls.sh() {
  local common=() operations=() resources=() option operation resource
  while [ $# -gt 0 ]; do
    case $1 in
    --add | --cluster | --*=*) option=$1 ;;
    *)
      option=$1=$2
      shift
      ;;
    esac
    shift

    case $option in
    --add | --command-config=*) ;;
    --operation=*) operations+=("$option") ;;
    --cluster | --topic=* | --group=* | --transactional-id=*) resources+=("$option") ;;
    *) common+=("$option") ;;
    esac
  done

  for resource in "${resources[@]}"; do
    for operation in "${operations[@]}"; do
      printf kafka-acls.sh
      printf ' %q' "--command-config=$properties" --remove --force "${common[@]}" "$operation" "$resource"
      echo
    done
  done
}

eval "$(cat "$script")"
