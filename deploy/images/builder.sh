#!/usr/bin/env bash
# Builds replacements for the images that the Dockerfile starts from, to test it without a registry.
# holdfast-offline/golang holds this host's Go toolchain, its CAs and, as a file proxy, the modules that
# the programs need. holdfast-offline/debian is a minimal Debian 12; making it needs root and debootstrap.
set -euo pipefail
. "$(dirname "$0")/common.sh"
if [ "$(go env GOHOSTOS)/$(go env GOHOSTARCH)" != "linux/$arch" ]; then
	echo "this host's Go toolchain cannot run in a linux/$arch container" >&2
	exit 1
fi

if ! docker image inspect holdfast-offline/debian >/dev/null 2>&1; then
	command -v debootstrap >/dev/null || { echo "debootstrap is missing: install the package of that name" >&2; exit 1; }
	quietly debootstrap --variant=minbase bookworm "$work/debian"
	tar -C "$work/debian" -c . | quietly docker import - holdfast-offline/debian
fi
echo holdfast-offline/debian

# The first download fills the host's module cache. The second copies from it only what is needed.
export GOWORK=off
goroot=$(go env GOROOT) cache=$(go env GOMODCACHE)
go -C deploy mod download
GOPROXY=file://$cache/cache/download GOSUMDB=off GOMODCACHE=$work/modules GOFLAGS=-modcacherw \
	quietly "$goroot/bin/go" -C deploy mod download

root=$work/golang/root
mkdir -p "$root/usr/local/go"
cp -RL "$goroot"/{VERSION,go.env,bin,lib,pkg,src} "$root/usr/local/go/"
copy_ca_bundle "$root"
mv "$work/modules/cache/download" "$root/modules"
cat >"$work/golang/Dockerfile" <<-'EOF'
	FROM holdfast-offline/debian
	COPY root /
	ENV PATH=/usr/local/go/bin:/usr/bin:/bin GOTOOLCHAIN=local GOPROXY=file:///modules GOSUMDB=off
EOF
quietly docker build --tag holdfast-offline/golang "$work/golang"
echo holdfast-offline/golang
