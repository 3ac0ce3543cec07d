#!/bin/sh
# Usage, as process 1 of a container with CAP_SYS_ADMIN and its own cgroup namespace: boot.sh SYSTEMD_ARGUMENT...
# Starts systemd so that it changes nothing outside the container. Docker keeps /proc/sys and /sys read-only.
set -eu
if [ -d /sys/fs/cgroup/systemd ]; then
	# On cgroup v1, systemd gets only its own hierarchy, and no place to mount further controllers.
	mount -o remount,bind,rw /sys/fs/cgroup/systemd
	mount -o remount,bind,ro /sys/fs/cgroup
else
	mount -o remount,bind,rw /sys/fs/cgroup
fi
# Of Debian's units, only the journal, D-Bus and etcd start.
find /etc/systemd/system/*.wants /lib/systemd/system/*.wants -type l \
	! -name systemd-journald.service ! -name systemd-journald.socket ! -name 'dbus.*' \
	! -name etcd.service ! -name holdfast.service -delete
# Without a network, apt would only spend time on these lists.
rm -rf /var/lib/apt/lists/*
exec env container=docker /lib/systemd/systemd "$@"
