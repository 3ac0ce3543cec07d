#!/usr/bin/env bash
# Usage: tools/scripts/released-deb.sh SOURCE FILE
# Writes the .deb for this host to FILE, as `make dist` builds it in a copy of a release's source.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -R "$1/." "$work"
make --no-print-directory -C "$work" dist VERSION= PLATFORMS="linux/$(go env GOARCH)"
mv "$work"/dist/*.deb "$2"
