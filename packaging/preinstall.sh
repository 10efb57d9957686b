#!/bin/sh
# Tells postinstall.sh that this machine has never expired audit files, while the old configuration is still there.
set -e
config=${DPKG_ROOT:-}/etc/ackproxy/ackproxy.yaml
if [ -e "$config" ] || [ -e "${DPKG_ROOT:-}/var/log/ackproxy/audit.jsonl" ]; then
  if ! grep -qs '^[^#]*max_age: *30d' "$config"; then
    mkdir -p "${config%/*}"
    : >"$config.keep-audit-files"
  fi
fi
