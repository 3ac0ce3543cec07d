#!/usr/bin/env bash
# Compiles Holdfast's programs for Linux on this host and builds their images: ours.sh PROGRAM...
#
# Each is tagged holdfast/PROGRAM:dev, or with HOLDFAST_TAG, and holdfast/PROGRAM:VERSION. No registry
# is needed.
set -euo pipefail
. "$(dirname "$0")/common.sh"
version=${VERSION:-$(sed -n 's/^[[:space:]]*Holdfast = "\(.*\)"$/\1/p' services/version/version.go)}
revision=$(git rev-parse --short HEAD 2>/dev/null || echo unknown)

compile health
for program; do
	compile "$program"
	mkdir -p "$work/context/out"
	cp "$programs/$program" "$work/context/out/"
	copy_ca_bundle "$work/context"
	# `+` is not allowed in a tag.
	assemble service --build-arg SERVICE="$program" --build-arg VERSION="${version:?}" --build-arg REVISION="$revision" \
		--tag "holdfast/$program:$tag" --tag "holdfast/$program:${version//+/-}"
	echo "holdfast/$program:$tag"
done
