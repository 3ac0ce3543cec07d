#!/usr/bin/env bash
# Usage: etcd-root.sh PROGRAMS ROOT
# Copies the programs of the etcd image from the directory PROGRAMS to their paths below ROOT.
set -euo pipefail
programs=$1 root=$2

install -d -m 755 "$root"/usr{,/local,/local/bin}
install -d -m 1777 "$root/tmp"
install -m 755 "$programs"/{holdfast,etcdctl,etcdutl} "$root/usr/local/bin/"
ln -sf holdfast "$root/usr/local/bin/etcd"
