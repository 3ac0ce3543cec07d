#!/usr/bin/env bash
# Builds the third-party images of docker-compose.yml on the official images that it names, as
# `docker compose build` does, but compiles on this host: official.sh NAME...
set -euo pipefail
. "$(dirname "$0")/common.sh"

compile health
for name; do
	base=$name stage=third-party
	[ "$name" != haproxy ] || base=debian stage=haproxy
	variable=HOLDFAST_$(echo "$base" | tr '[:lower:]' '[:upper:]')_IMAGE
	default=$(sed -n "s/.*{$variable:-\([^}]*\)}.*/\1/p" docker-compose.yml deploy/nginx/compose.yml)
	[ -n "$default" ] || { echo "docker-compose.yml has no third-party image named $name" >&2; exit 1; }
	add_health "$name" "${!variable:-$default}" "$stage"
done
