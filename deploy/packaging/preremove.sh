#!/bin/sh
# Stops the service when the package is removed ("remove" from dpkg, 0 from rpm), but not when it is
# upgraded. The data and the user stay.
set -e
case "$1" in
remove | 0) if [ -d /run/systemd/system ]; then systemctl disable --now holdfast.service; fi ;;
esac
