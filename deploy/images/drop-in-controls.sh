#!/usr/bin/env bash
# Usage: drop-in-controls.sh RELEASE
# Builds the images with which tests/external/dropin compares the etcd image, and needs no registry:
#   holdfast/etcd-control  real etcd, laid out as in etcd's own image
#   holdfast/etcd-earlier  the program holdfast from the directory RELEASE, laid out as in the image of 0.7
set -euo pipefail
. "$(dirname "$0")/common.sh"
release=$1

for tool in etcd etcdctl etcdutl; do compile_tool $tool; done

# build NAME INSTRUCTION...: builds an image from the files in $work/NAME/root.
build() {
	printf '%s\n' 'FROM scratch' 'COPY root /' 'ENV PATH=/usr/local/bin' "${@:2}" >"$work/$1/Dockerfile"
	quietly docker build --tag "holdfast/etcd-$1:$tag" "$work/$1"
}

for name in control earlier; do
	install -d -m 755 "$work/$name/root"{,/etc,/usr,/usr/local,/usr/local/bin}
	install -d -m 1777 "$work/$name/root/tmp"
done

install -m 755 "$programs"/{etcd,etcdctl,etcdutl} "$work/control/root/usr/local/bin/"
echo 'nonroot:x:65532:65532::/:/sbin/nologin' >"$work/control/root/etc/passwd"
echo 'nonroot:x:65532:' >"$work/control/root/etc/group"
build control 'WORKDIR /var/etcd' 'WORKDIR /var/lib/etcd' 'CMD ["/usr/local/bin/etcd"]'

install -m 755 "$release/holdfast" "$programs/etcdctl" "$work/earlier/root/usr/local/bin/"
ln -s holdfast "$work/earlier/root/usr/local/bin/etcd"
# Under the name holdfast, the program keeps its data in /default.holdfast, as 0.7 did under any name.
build earlier 'CMD ["holdfast"]'
