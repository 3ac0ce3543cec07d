#!/bin/sh
# Usage, in a container: ceph.sh SECRET USER...
# Runs the smallest Ceph cluster, with its objects in memory, and its S3 gateway on port 7480. Each user's name is
# also its access key.
set -eu
secret=$1
shift
cat >/etc/ceph/ceph.conf <<-END
	[global]
	fsid = $(cat /proc/sys/kernel/random/uuid)
	mon host = v2:127.0.0.1:3300
	public addr = 127.0.0.1
	auth cluster required = none
	auth service required = none
	auth client required = none
	ms mon client mode = crc
	mon data avail crit = 0
	osd objectstore = memstore
	osd crush chooseleaf type = 0
	osd pool default size = 1
	osd pool default pg num = 1
	osd pool default pgp num = 1
	rgw frontends = beast port=7480
	rgw thread pool size = 16
END
mkdir -p /var/lib/ceph/osd/ceph-0
ceph-mon --id a --mkfs
ceph-mon --id a -f &
ceph osd create
ceph-osd --id 0 --mkfs
ceph-osd --id 0 -f &
for user; do
	radosgw-admin user create --uid "$user" --display-name "$user" --access-key "$user" --secret "$secret" >/dev/null
done
exec radosgw -f
