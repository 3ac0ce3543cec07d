#!/usr/bin/env bash
# Runs the steps of `make ci` and prints how long each took. A step that cannot run on this machine fails,
# unless CI is set to the empty string.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CI=${CI-true}

# steps NICENESS TARGET...
steps() {
	local niceness=$1 target
	shift
	for target; do
		local TIMEFORMAT="ci: $target took %0R s, with %0U s of user and %0S s of system CPU time"
		time nice -n "$niceness" make --no-print-directory "$target" || { echo "ci: $target FAILED"; return 1; }
	done
}

export TEST_REPORTS=$PWD/bin/test-reports
rm -rf "$TEST_REPORTS" && mkdir -p "$TEST_REPORTS"
steps 0 test-programs bin/gotestsum compose-check rules-check

logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
# The static checks have no timeouts, so they can make do with the CPU time that the tests leave while they wait.
# One platform that differs in both system and CPU finds most faults; the scheduled workflow compiles for all.
PLATFORMS=darwin/arm64 steps 19 gen-check lint compat-check cross-check >"$logs/static" 2>&1 &
static=$!
# The container and client tests mostly wait for timers. They come first, to run beside the unit tests rather than
# other clusters. The two steps after them mostly compile, but also start programs that must not starve.
{ steps 0 compose-ci test-clients && steps 10 manifests-check test-packages; } >"$logs/deployments" 2>&1 &
deployments=$!

failed=0 began=$SECONDS
# One make for both targets runs each test once, and the quick ones with the race detector.
make --no-print-directory --keep-going --jobs=1 test test-all | tee "$logs/tests" || failed=1
took=$((SECONDS - began))
wait $static || failed=1
wait $deployments || failed=1
cat "$logs/static" "$logs/deployments"
echo "ci: the twenty slowest tests; $TEST_REPORTS has the times of all"
cat "$TEST_REPORTS"/*.json | bin/gotestsum tool slowest --num 20 | sed 's|^github.com/holdfastdb/holdfast/|  |'
echo "ci: test and test-all took $took s"
times >"$logs/times" # not in a pipeline, whose subshell has no children
echo "ci: user and system CPU time of all steps, without containers: $(tail -n 1 "$logs/times")"
if [ $failed = 1 ]; then
	echo 'ci: the failures again, without the logs of servers'
	sed -n -e '/^ci: .* FAILED$/p' -e '/^FAIL./p' -e '/^=== FAIL/p' -e '/--- FAIL/p' -e '/Error Trace:/,/Test: /p' -e '/Messages: /p' \
		"$logs"/* | cut -c1-240 | sed -n 1,60p
	exit 1
fi
echo "ci: all steps passed in $SECONDS s"
