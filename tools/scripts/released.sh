#!/usr/bin/env bash
# Builds a released commit from git history for the upgrade and compatibility tests.
# Usage: tools/scripts/released.sh COMMIT DIR. The programs go to DIR, their source to DIR/src.
set -euo pipefail
commit=$1 target=$2
cd "$(dirname "$0")/../.."

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "released commit $commit is not in this clone: run 'git fetch --unshallow'" >&2
	exit 1
fi
mkdir -p "$target/src"
git archive "$commit" | tar -x -C "$target/src"
make --no-print-directory -C "$target/src" build VERSION= LDFLAGS='-s -w'
mv "$target"/src/bin/* "$target"
ln -s ../nats-server "$target/nats-server" # for the split system in the benchmark
