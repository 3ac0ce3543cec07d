#!/usr/bin/env bash
# Runs the steps of `make ci` and prints how long each took. A step that cannot run on this machine fails,
# unless CI is set to the empty string.
set -euo pipefail
cd "$(dirname "$0")/.."
export CI=${CI-true}

# steps NICENESS TARGET...
steps() {
	local niceness=$1 target began
	shift
	for target; do
		began=$SECONDS
		nice -n "$niceness" make --no-print-directory "$target" || return
		echo "ci: $target took $((SECONDS - began)) s"
	done
}

steps 0 test-programs compose-check rules-check
# The container tests mostly wait for timers, so the steps that only need CPU time run beside them.
log=$(mktemp)
trap 'rm -f "$log"' EXIT
steps 19 gen-check lint compat-check manifests-check cross-check test-packages >"$log" 2>&1 &
failed=0
steps 0 compose-ci || failed=1
wait $! || failed=1
cat "$log"
[ $failed = 0 ] || exit 1
# The tests run last, so that their results end the output.
# One make for both targets runs each test once, and the quick ones with the race detector.
began=$SECONDS
make --no-print-directory --keep-going --jobs=1 test test-all | tee "$log" || {
	echo 'ci: the failures again, without the logs of servers'
	sed -n -e '/--- FAIL/p' -e '/Error Trace:/,/Test: /p' "$log" | cut -c1-240 | sed -n 1,60p
	exit 1
}
echo "ci: test and test-all took $((SECONDS - began)) s"
