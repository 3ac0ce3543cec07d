#!/usr/bin/env bash
# Usage: dist.sh OS/ARCH...
# Replaces dist/ with a tarball for each platform, a .deb and an .rpm for each Linux platform, and their
# checksums. `make dist` builds what it needs and sets GO_LDFLAGS.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
version=$(bin/holdfast --version | awk 'NR == 1 {sub(/^v/, "", $NF); print $NF}')
rm -rf dist
mkdir dist

for platform in "$@"; do
	os=${platform%/*} arch=${platform#*/}
	name=holdfast_${version}_${os}_$arch
	programs=bin # which has the programs for this host already
	if [ "$platform" != "$(go env GOOS)/$(go env GOARCH)" ]; then
		programs=$work/programs-$os-$arch
		CGO_ENABLED=0 GOOS=$os GOARCH=$arch go build -buildvcs=false -trimpath -ldflags "$GO_LDFLAGS" -o "$programs/" \
			./deploy/holdfast ./{consensus-node,proxy,watch-hub,lease-service}/cmd/...
	fi
	GOARCH=$arch deploy/packaging/stage.sh "$programs" "$os" "$work/$name" /usr/local
	tar -C "$work" --owner=0 --group=0 -czf "dist/$name.tar.gz" "$name"
	if [ "$os" = linux ]; then
		GOARCH=$arch deploy/packaging/stage.sh "$programs" "$os" "$work/usr-$arch" /usr
		for format in deb rpm; do
			VERSION=$version ARCH=$arch STAGE=$work/usr-$arch bin/nfpm package -f deploy/packaging/nfpm.yaml -p $format -t dist
		done
	fi
done
# A package's version has "~" before a pre-release. GitHub would rename such a file, and SHA256SUMS would miss it.
for file in dist/*~*; do
	[ ! -e "$file" ] || mv "$file" "${file//\~/-}"
done
(cd dist && sha256sum holdfast* >SHA256SUMS)
