#!/usr/bin/env bash
# Usage: tools/scripts/in-memory.sh [--same-dir] COMMAND...
# Runs a test command with its temporary files in memory. The servers in tests have real timeouts, so a disk that
# stalls under other work would fail tests of correct code. The command keeps its usual temporary directory if TMPDIR
# or GOTMPDIR is set, or if /dev/shm is missing, is too small or does not allow running programs.
# With --same-dir, each run in a checkout uses the same directory, so that Go's test cache stays valid.
set -euo pipefail
same_dir=
if [ "$1" = --same-dir ]; then same_dir=1 && shift; fi
memory=/dev/shm needed_kib=$((4 << 20))

usable() {
	[ -d $memory ] && [ -w $memory ] &&
		[ "$(df -Pk $memory | awk 'NR == 2 {print $4}')" -ge $needed_kib ] &&
		! grep -Eq "^[^ ]+ $memory [^ ]+ [^ ]*noexec" /proc/mounts
}
[ -z "${TMPDIR:-}${GOTMPDIR:-}" ] && usable || exec "$@"

# A failed test prints the paths of its logs, so those stay.
clean() {
	find "$dir" -mindepth 1 -maxdepth 1 ! -name 'holdfast-*.log' ! -name 'holdfast-*.txt' -exec rm -rf --one-file-system {} +
	rmdir --ignore-fail-on-non-empty "$dir"
}
dir=$memory/holdfast-$(pwd | cksum | cut -d' ' -f1)
if [ -z "$same_dir" ] || ! mkdir "$dir" 2>/dev/null; then # it is in use, or has the logs of a failed test
	dir=$(mktemp -d $memory/holdfast-XXXX)
fi
trap 'clean || true' EXIT # keep the command's exit code
chmod 711 "$dir"          # some tests start programs as another user
TMPDIR=$dir "$@"
