#!/bin/sh
# Creates the service's user. The service is not started, because a first start fixes the cluster's members,
# and not restarted, because members must restart one at a time.
set -e
if ! getent passwd holdfast >/dev/null; then
	useradd --system --user-group --no-create-home --home-dir /var/lib/holdfast --shell /usr/sbin/nologin holdfast
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
