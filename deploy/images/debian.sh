#!/usr/bin/env bash
# Usage: debian.sh NAME PACKAGE...
# Builds holdfast-offline/NAME, a minimal Debian 12 with these packages, for tests and without a registry.
# The first run needs root and debootstrap.
set -euo pipefail
. "$(dirname "$0")/common.sh"
name=$1
shift

if ! docker image inspect holdfast-offline/debian >/dev/null 2>&1; then
	command -v debootstrap >/dev/null || { echo "debootstrap is missing: install the package of that name" >&2; exit 1; }
	quietly debootstrap --variant=minbase bookworm "$work/debian"
	tar -C "$work/debian" -c . | quietly docker import - holdfast-offline/debian
fi
quietly docker build --tag "holdfast-offline/$name" - <<-EOF
	FROM holdfast-offline/debian
	RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends $*
EOF
echo "holdfast-offline/$name"
