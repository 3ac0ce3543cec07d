#!/usr/bin/env bash
# Fails if a Go package that the manual documents is incompatible with a release.
# Usage: tools/scripts/api-check.sh RELEASED_SOURCE
set -euo pipefail
cd "$(dirname "$0")/../.."
released=$1 apidiff=$PWD/bin/apidiff
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
failed=0

# check PACKAGE [PATTERN] reports the incompatible changes of a package, or only those that match the pattern.
check() {
	local package=github.com/holdfastdb/holdfast/$1
	(cd "$released" && "$apidiff" -w "$work/released" "$package")
	# apidiff exits with 0 whatever it finds.
	"$apidiff" -incompatible "$work/released" "$package" >"$work/changes"
	if grep -E "${2:-.}" "$work/changes"; then
		echo "$1: incompatible with the API of $released" >&2
		failed=1
	fi
}

check deploy/embed
check deploy/embed/embedtest
check proto/holdfast/feed/v1
# Subscribers decode only Event and its Kind. The rest of the package is a contract between services.
check proto/holdfast/lease/v1 '^- (\(\*)?(Event|Kind|Kind_[A-Za-z_]+)[).:]'
exit $failed
