#!/usr/bin/env bash
# Usage: tools/scripts/cached.sh TARGET KEY COMMAND...
# Copies a file or directory from the cache that all checkouts share to TARGET. If the cache has none for this KEY,
# Go version and platform, COMMAND must first create it at the path that it gets as its last argument.
set -euo pipefail
target=$1 key=$2
shift 2
cache=${XDG_CACHE_HOME:-$HOME/.cache}/holdfast
inputs=$(mktemp)
{ echo "$key"; go env GOVERSION GOOS GOARCH; } >"$inputs"
entry=$cache/${target##*/}-$("$(dirname "$0")/hash.sh" "$inputs")
rm "$inputs"

mkdir -p "$entry" "$(dirname "$target")"
built=$(mktemp -d "$entry/tmp.XXXXXX") copy=$(mktemp -d "$target.XXXXXX")
trap 'rm -rf "$built" "$copy"' EXIT
# Renaming makes each result appear complete or not at all. A concurrent run may have finished first.
if [ ! -e "$entry/out" ]; then
	echo "building $target"
	"$@" "$built/out"
	mv "$built/out" "$entry/" || [ -e "$entry/out" ]
fi
cp -RP "$entry/out" "$copy/${target##*/}"
mv -f "$copy/${target##*/}" "$(dirname "$target")/" || [ -d "$target" ]
