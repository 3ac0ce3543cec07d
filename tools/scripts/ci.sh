#!/usr/bin/env bash
# Runs the steps of `make ci`, and reports how long each took. bin/reuse leaves out those that have passed on this
# machine with the same inputs. A step that cannot run here fails, unless CI is set to the empty string.
#
# One step runs at a time, and each builds before it tests, so no compiler starves a server with real timeouts.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CI=${CI-true}

reports=$PWD/bin/test-reports
rm -rf "$reports" && mkdir -p "$reports"
export REUSE_REPORT=$reports/steps.txt
: >"$REUSE_REPORT"

failed=0
# attempt COMMAND... goes on after a failure, so that one run finds all of them.
attempt() { "$@" 2>&1 | tee -a "$reports/output.txt" || failed=1; }
targets() { make --no-print-directory --keep-going --jobs=1 "$@"; }
# check SCOPE TARGET [VARIABLE=VALUE]
check() { attempt bin/reuse check -scope="$1" "$2" make --no-print-directory "${@:2}"; }
phase() { echo "ci: after $SECONDS s: $1"; }

phase 'building the programs'
targets test-programs

phase 'static checks'
# These two are quick, and depend on the machine's tools.
REUSE=off check programs compose-check
REUSE=off check programs rules-check
for target in gen-check lint-proto dead-code compat-check; do check programs $target; done
for target in modules lint-go; do check code $target; done
# One platform that differs in both system and CPU finds most faults; the scheduled workflow compiles for all.
check code cross-check PLATFORMS=darwin/arm64

phase 'manifests and packages'
attempt targets manifests-check test-packages

phase 'tests'
# One make for both targets runs each test once, and the quick ones with the race detector.
attempt targets test test-all

# Docker's containers together may get no more CPU time than one busy thread of the host, so they run alone.
phase 'other clients, and containers'
attempt targets test-clients compose-ci

phase "the slowest steps, with their wall and CPU time in seconds; $REUSE_REPORT has all"
grep -v '^reused' "$REUSE_REPORT" | sort -k2,2nr | sed -n -e 's|github.com/holdfastdb/holdfast/||' -e '1,20s/^/  /p' || true
times >"$reports/times.txt" # not in a pipeline, whose subshell has no children
echo "ci: user and system CPU time of all steps, without containers: $(tail -n 1 "$reports/times.txt")"
if [ $failed = 1 ]; then
	echo 'ci: the failures again, without the logs of servers'
	sed -n -e '/^FAIL./p' -e '/^make.*\*\*\*/p' -e '/--- FAIL/p' -e '/Error Trace:/,/Test: /p' -e '/Messages: /p' \
		"$reports/output.txt" | cut -c1-600 | sed -n 1,60p
fi
count() { grep -cE "^($1)" "$REUSE_REPORT" || true; }
echo "ci: $(count 'passed|failed') steps ran, of which $(count failed) failed, and $(count reused) were reused, in $SECONDS s"
[ $failed = 0 ] || { echo 'ci: FAILED'; exit 1; }
echo 'ci: passed'
