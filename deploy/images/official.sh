#!/usr/bin/env bash
# Builds the third-party images of docker-compose.yml on the official images that it names, as
# `docker compose build` does, but compiles on this host: official.sh NAME...
set -euo pipefail
. "$(dirname "$0")/common.sh"

compile health
for name; do
	base=$name
	[ "$name" != haproxy ] || base=debian
	variable=HOLDFAST_$(echo "$base" | tr '[:lower:]' '[:upper:]')_IMAGE
	default=$(sed -n "s/.*{$variable:-\([^}]*\)}.*/\1/p" docker-compose.yml deploy/nginx/compose.yml)
	[ -n "$default" ] || { echo "docker-compose.yml has no third-party image named $name" >&2; exit 1; }
	add_health "$name" "${!variable:-$default}"
done
