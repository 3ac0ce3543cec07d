#!/usr/bin/env bash
# Usage: etcd-root.sh PROGRAMS ROOT
# Writes the files of the etcd image below ROOT, with the programs from the directory PROGRAMS.
set -euo pipefail
programs=$1 root=$2

install -d -m 755 "$root"/usr{,/local,/local/bin} "$root"/var{,/etcd,/lib,/lib/etcd} "$root/etc"
install -d -m 1777 "$root/tmp"
install -m 755 "$programs"/{holdfast,etcdctl,etcdutl} "$root/usr/local/bin/"
ln -sf holdfast "$root/usr/local/bin/etcd"

umask 022
# The users of etcd's base image, which a set-up may select by name.
cat >"$root/etc/passwd" <<'END'
root:x:0:0:root:/root:/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin
nonroot:x:65532:65532:nonroot:/home/nonroot:/sbin/nologin
END
printf '%s\n' root:x:0: nobody:x:65534: nonroot:x:65532: >"$root/etc/group"
echo 'While this file exists, Holdfast also looks for relative paths below /.' >"$root/etc/holdfast-etcd-image"
