#!/bin/sh
# dpkg passes "remove" and rpm passes 0, unless this is an upgrade. /var/lib/ackproxy stays, because the spool can have
# the only copy of a dead letter.
set -e
case $1 in
remove | 0)
  if [ -d /run/systemd/system ]; then
    systemctl disable --now ackproxy.service
  fi
  ;;
esac
