#!/bin/sh
# The service is neither started nor restarted: it needs the address of Kafka first, and a restart moves consumers.
set -e
getent group ackproxy >/dev/null || groupadd --system ackproxy
getent passwd ackproxy >/dev/null ||
  useradd --system --gid ackproxy --home-dir /var/lib/ackproxy --shell /usr/sbin/nologin ackproxy

# An upgrade must not begin to delete audit files, although it replaces a configuration that nobody has changed.
config=${DPKG_ROOT:-}/etc/ackproxy/ackproxy.yaml
if [ -e "$config.keep-audit-files" ]; then
  if [ -e "$config" ]; then
    sed -i 's/^        max_age: 30d   #/        max_age: 0s    #/' "$config"
    grep -q '^[^#]*rotate' "$config" ||
      echo "ackproxy: $config does not rotate the audit file. Add \"rotate: {}\" to its sink, unless logrotate does that."
  fi
  rm "$config.keep-audit-files"
fi

# Commands edit the rules file, and users may already have one. So the package does not own it.
rules=${config%/*}/rules.yaml
if [ ! -e "$rules" ] && [ ! -L "$rules" ]; then
  (umask 022 && mkdir -p "${rules%/*}" && echo 'rules: []' >"$rules")
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
