#!/usr/bin/env bash
# Fails if an exported Go package of a module is incompatible with a released version, or if
# tools/new-api.txt does not list exactly the names that are new since the latest one.
# Usage: tools/api-check.sh 'MODULE...' RELEASED_SOURCE..., with the latest release last.
set -euo pipefail
cd "$(dirname "$0")/.."
modules=$1
shift
export apidiff=$PWD/bin/apidiff prefix=github.com/holdfastdb/holdfast modules
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# describe SOURCE DIR writes the API of each module to a file in DIR.
describe() {
	local module
	mkdir "$2"
	for module in $modules; do
		[ -d "$1/$module" ] || continue # the module is newer than this release
		(cd "$1/$module" && "$apidiff" -m -w "$2/$module" "$prefix/$module") || return
	done
}
export -f describe

describe . "$work/current"
failed=0
for released; do
	# The key covers the released source, the modules and the tool.
	key=$(cd "$released" && find . -name '*.go' -o -name go.mod | LC_ALL=C sort | xargs cat | git hash-object --stdin)
	rm -rf "$work/api"
	tools/cached.sh "$work/api" "$key $modules $(git hash-object tools/apidiff/go.sum tools/api-check.sh)" bash -c 'describe "$@"' - "$released"
	for module in $modules; do
		[ -e "$work/api/$module" ] || continue
		# apidiff exits with 0 whatever it finds, and notes each internal package that it skips.
		"$apidiff" -m -incompatible "$work/api/$module" "$work/current/$module" >"$work/changes" 2>&1 || failed=1
		if grep -v '^Ignoring internal package' "$work/changes"; then
			echo "$module: incompatible with the API of $released" >&2
			failed=1
		fi
	done
done

# $work/api now describes the latest release.
export LC_ALL=C
for module in $modules; do
	[ -e "$work/api/$module" ] || { echo "$module"; continue; }
	"$apidiff" -m "$work/api/$module" "$work/current/$module" 2>/dev/null |
		sed -nE -e "s|^- package $prefix/(.*): added$|\1|p" -e "s|^- (\./)?(.*): added$|$module/\2|p"
done | sort -u >"$work/new"
sed -E '/^(#|$)/d' tools/new-api.txt | sort -u >"$work/listed"
if comm -23 "$work/new" "$work/listed" | grep .; then
	echo 'the exported names above are new: unexport them, move them to internal/, or add them to tools/new-api.txt' >&2
	failed=1
fi
if comm -13 "$work/new" "$work/listed" | grep .; then
	echo 'the names above are released or do not exist: delete them from tools/new-api.txt' >&2
	failed=1
fi
exit $failed
