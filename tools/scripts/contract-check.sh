#!/usr/bin/env bash
# Fails if the protobuf contracts are incompatible with those of a release.
# Usage: tools/scripts/contract-check.sh RELEASED_SOURCE
set -euo pipefail
cd "$(dirname "$0")/../.."
released=$1/proto

bin/buf breaking proto --against "$released"

# External subscribers compile feed.proto, so its names must stay too.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bin/buf build proto --path proto/holdfast/feed -o "$work/current.binpb"
bin/buf build "$released" --path "$released/holdfast/feed" -o "$work/released.binpb"
bin/buf breaking "$work/current.binpb" --against "$work/released.binpb" \
	--config '{"version": "v2", "breaking": {"use": ["FILE"]}}'
