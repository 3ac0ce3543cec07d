#!/usr/bin/env bash
# Compiles Holdfast's programs for Linux on this host and builds their images: ours.sh PROGRAM...
#
# Each is tagged holdfast/PROGRAM:dev, or with HOLDFAST_TAG, and holdfast/PROGRAM:VERSION. No registry
# is needed. The name etcd stands for the image that takes the place of etcd's.
set -euo pipefail
. "$(dirname "$0")/common.sh"
version=${VERSION:-$(sed -n 's/^[[:space:]]*Holdfast = "\(.*\)"$/\1/p' services/base/version/version.go)}
revision=$(git rev-parse --short HEAD 2>/dev/null || echo unknown)

# licenses PACKAGE...: prints the licences of the modules that the packages link in an image.
licenses() { GOOS=linux GOARCH=$arch "$root/deploy/packaging/licenses.sh" "$@"; }
root=$PWD
install -d -m 755 "$work/doc"
install -m 644 LICENSE "$work/doc/"
licenses ./deploy/{holdfast,health} >"$work/doc/THIRD_PARTY_LICENSES"
chmod 644 "$work"/doc/*

# build_service PROGRAM ARGUMENT..., build_etcd ARGUMENT...: the arguments go to `docker build`.
build_service() {
	compile "$1"
	mkdir -p "$work/context/out"
	install -m 755 "$programs/$1" "$work/context/out/"
	cp -Rp "$work/doc" "$work/context/out/"
	copy_ca_bundle "$work/context"
	assemble service --build-arg SERVICE="$1" "${@:2}"
}

build_etcd() {
	compile holdfast
	compile_tool etcdctl
	compile_tool etcdutl
	deploy/images/etcd-root.sh "$programs" "$work/etcd/root"
	local tool doc=$work/etcd/root/usr/share/doc
	install -d -m 755 "${doc%/doc}" "$doc" "$doc"/{etcdctl,etcdutl}
	cp -Rp "$work/doc" "$doc/holdfast"
	for tool in etcdctl etcdutl; do
		(cd tools/peers/$tool && GOWORK=off licenses go.etcd.io/etcd/$tool/v3) >"$doc/$tool/THIRD_PARTY_LICENSES"
	done
	chmod 644 "$doc"/*/*
	copy_ca_bundle "$work/etcd/root"
	cp deploy/images/etcd.Dockerfile "$work/etcd/Dockerfile"
	quietly docker build "$@" "$work/etcd"
}

compile health
for program; do
	# `+` is not allowed in a tag.
	arguments=(--build-arg VERSION="${version:?}" --build-arg REVISION="$revision"
		--tag "holdfast/$program:$tag" --tag "holdfast/$program:${version//+/-}")
	if [ "$program" = etcd ]; then
		build_etcd "${arguments[@]}"
		echo "holdfast/etcd:${version//+/-}" # kubeadm upgrade accepts only a semantic version
	else
		build_service "$program" "${arguments[@]}"
		echo "holdfast/$program:$tag"
	fi
done
