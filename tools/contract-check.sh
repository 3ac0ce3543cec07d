#!/usr/bin/env bash
# Fails if the protobuf contracts are incompatible with those of a release.
# Usage: tools/contract-check.sh RELEASED_SOURCE
set -euo pipefail
cd "$(dirname "$0")/.."
released=$1/proto

# buf exits with 100 if it finds changes. Release 0.9 calls two of its RPCs only on services of earlier releases.
changes=$(bin/buf breaking proto --against "$released") || [ $? = 100 ]
if grep . <<<"$changes" | grep -vE 'RPC "Pass(KeepAlives|Remaining)" on service "Keeper" was deleted'; then
	exit 1
fi

# External subscribers compile feed.proto, so its names must stay too.
bin/buf breaking proto --against "$released" --config '{"version": "v2", "breaking": {"use": ["FILE"]}}' \
	--path proto/holdfast/feed
