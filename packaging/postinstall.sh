#!/bin/sh
# The service is neither started nor restarted: it needs the address of Kafka first, and a restart moves consumers.
set -e
getent group ackproxy >/dev/null || groupadd --system ackproxy
getent passwd ackproxy >/dev/null ||
  useradd --system --gid ackproxy --home-dir /var/lib/ackproxy --shell /usr/sbin/nologin ackproxy
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
