#!/usr/bin/env bash
# Checks commits.pml with Spin. The model must hold in all states, and fail without any one of its conditions.
set -euo pipefail
model=$(cd "$(dirname "$0")" && pwd)/commits.pml
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# search MACRO... prints the verifier's report.
search() {
	spin -a "$@" "$model" >spin.log || { cat spin.log >&2 && return 1; }
	gcc -O2 -w -DSAFETY -DNOFAIR -DNOREDUCE -DMEMLIM=12000 -o pan pan.c
	./pan -m1000000 -w26 -n || true # the report has the verdict
}

# holds TERMS ENTRIES [MACRO]
holds() {
	local report
	report=$(search -DTERMS="$1" -DENTRIES="$2" ${3:+"-D$3"})
	if ! grep -q 'errors: 0$' <<<"$report" || grep -Eq 'not completed|too small|out of memory' <<<"$report"; then
		echo "$report"
		echo "FAILED: with $1 terms and $2 entries, the model has a violation or was not searched completely" >&2
		exit 1
	fi
	echo "ok: $1 terms and $2 entries${3:+ with $3}, no violation in $(awk '/states, stored/ {print $1}' <<<"$report") states"
}

# fails CONDITION TERMS ENTRIES [MACRO]
fails() {
	local report
	report=$(search -DWITHOUT_"$1" -DTERMS="$2" -DENTRIES="$3" ${4:+"-D$4"})
	if ! grep -q '^pan:1: assertion violated' <<<"$report"; then
		echo "$report"
		echo "FAILED: no counterexample without $1" >&2
		exit 1
	fi
	echo "ok: a counterexample without $1"
}

fails CANDIDATES_SYNC 1 1
fails VOTERS_SYNC 2 1
fails LEADERS_SYNC 2 2
fails FOLLOWERS_SYNC 2 2
fails OWN_TERM 4 1 WHOLE_ELECTIONS
fails FIRST_COMMIT 4 2 WHOLE_ELECTIONS
fails QUORUM 2 2 WHOLE_ELECTIONS
fails READS_COVER_OFFERS 2 2
holds 2 2
holds 3 1
holds 4 2 WHOLE_ELECTIONS
holds 3 3 WHOLE_ELECTIONS
