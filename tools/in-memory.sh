#!/usr/bin/env bash
# Usage: tools/in-memory.sh COMMAND...
# Runs a test command with its temporary files in memory. The servers in tests have real timeouts, so a disk that
# stalls under other work would fail tests of correct code. The command keeps its usual temporary directory if TMPDIR
# or GOTMPDIR is set, or if /dev/shm is missing, is too small or does not allow running programs.
set -euo pipefail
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
dir=$(mktemp -d $memory/holdfast-XXXX)
trap 'clean || true' EXIT # keep the command's exit code
chmod 711 "$dir"          # some tests start programs as another user
TMPDIR=$dir "$@"
