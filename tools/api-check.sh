#!/usr/bin/env bash
# Fails if an exported Go package of a module is incompatible with its released version.
# Usage: tools/api-check.sh RELEASED_SOURCE MODULE...
set -euo pipefail
cd "$(dirname "$0")/.."
released=$1
shift
apidiff=$PWD/bin/apidiff
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

failed=0
for module in "$@"; do
	path=github.com/holdfastdb/holdfast/$module
	(cd "$released/$module" && "$apidiff" -m -w "$work/$module" "$path")
	# apidiff exits with 0 whatever it finds, and notes each internal package that it skips.
	(cd "$module" && "$apidiff" -m -incompatible "$work/$module" "$path") >"$work/changes" 2>&1 || failed=1
	if grep -v '^Ignoring internal package' "$work/changes"; then
		echo "$module: incompatible with the released API" >&2
		failed=1
	fi
done
exit $failed
