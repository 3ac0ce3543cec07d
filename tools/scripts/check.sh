#!/usr/bin/env bash
# Usage: tools/scripts/check.sh BASE 'UNIT...' 'SUITE...' 'SEPARATE...' GO_TEST_FLAG...
# Lints the packages that differ from the commit BASE, and runs the tests that they affect. The lists name directories:
#   UNIT      packages whose tests are quick, and depend only on what they import
#   SUITE     suites that have a quick part (-short), and may start the programs in bin/
#   SEPARATE  suites that only their own make target can run
# Any other package is tested only if it has changed itself.
set -euo pipefail
cd "$(dirname "$0")/../.."
base=$1 units=$2 suites=$3 separate=$4
shift 4
prefix=github.com/holdfastdb/holdfast/

files=$(git diff --name-only --no-renames "$base" -- && git ls-files --others --exclude-standard)
if [ -z "$files" ]; then
	echo "check: nothing differs from $base; to check commits, name an earlier one, as in BASE=HEAD~1" >&2
	exit 1
fi

# Each line has a package, and then all of our packages that it or its tests link.
graph=$(go list -e -tags=simulation,invariants -test -f '{{.ImportPath}} {{join .Deps " "}}' work |
	sed -e 's/ \[[^]]*\]//g' -e 's/^\([^ ]*\)[._]test /\1 /' -e "s|$prefix|./|g")
packages=$(cut -d' ' -f1 <<<"$graph" | sort -u)

# only LIST prints the lines of its input that are in the list of directories, and except those that are not.
# only keeps the order of the list, in which slow packages start early and so do not end the run alone.
only() { grep -Fxf /dev/stdin <(printf './%s\n' $1) || true; }
except() { grep -vFxf <(printf './%s\n' $1) || true; }

# A file belongs to the nearest package above it, which covers test data and embedded files.
owners() {
	local dir
	while read -r dir; do
		case $dir in *.md) continue ;; esac
		while dir=$(dirname "$dir") && [ "$dir" != . ]; do
			if grep -qFx "./$dir" <<<"$packages"; then echo "./$dir" && break; fi
		done
	done | sort -u
}
# dependents PACKAGES prints those packages, and all that link one of them.
dependents() {
	awk 'NR == FNR {changed[$1]; next} {for (i = 1; i <= NF; i++) if ($i in changed) {print $1; next}}' \
		<(echo "$1") <(echo "$graph") | sort -u
}

changed=$(owners <<<"$files")
# No other package links a test file.
affected=$({ dependents "$(sed '/_test\.go$/d' <<<"$files" | owners)" && echo "$changed"; } | sort -u)
if grep -qE '^([^/]+/go\.(mod|sum)|go\.work)$' <<<"$files"; then affected=$packages; fi

cached=$(only "$units" <<<"$affected")
if grep -qFx ./deploy/holdfast <<<"$affected"; then
	short=$(only "$suites" <<<"$packages")
else
	short=$({ echo "$affected" && echo ./tests/repo/docs; } | only "$suites" | sort -u)
fi
# tests/repo/deps checks the rules for all source files.
whole=$({ echo "$changed" && echo ./tests/repo/deps; } | except "$units $suites $separate" | sort -u)

failed=
step() {
	local name=$1 began=$SECONDS
	shift
	"$@" || failed+=" $name"
	echo "check: $name took $((SECONDS - began)) s"
}
if [ -n "$changed" ]; then
	step lint bin/golangci-lint run $changed
	step line-length bin/golangci-lint run --enable-only lll --new-from-rev "$base" $changed
fi
export TESTS_BIN=${TESTS_BIN:-$PWD/bin}
# Go's test cache does not notice that a program or a page has changed, so only the unit tests use it.
[ -z "$cached" ] || step unit-tests tools/scripts/in-memory.sh --same-dir go test "$@" $cached
step quick-suites tools/scripts/in-memory.sh go test "$@" -count=1 -short $short
step other-suites env -u TESTS_BIN tools/scripts/in-memory.sh go test "$@" -count=1 $whole

if [ -n "$failed" ]; then
	echo "check: FAILED:$failed" >&2
	exit 1
fi
echo "check: passed in $SECONDS s"
