#!/usr/bin/env bash
# Usage: tools/scripts/hash.sh FILE...
# Prints a cache key for each file. It equals that of `git hash-object`, but needs no git.
set -euo pipefail
sha1=$(command -v sha1sum || command -v shasum)
for file; do
	{ printf 'blob %d\0' $(($(wc -c <"$file"))); cat "$file"; } | "$sha1" | cut -d' ' -f1
done
