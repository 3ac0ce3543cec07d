#!/usr/bin/env bash
# Rebuilds Holdfast's images, and replaces the containers of a running Compose system one at a time.
# COMPOSE_PROJECT_NAME selects another project than the default one. The script also reads:
#
#   BUILD           docker (as `up --build` does), host (as `make images` does) or none. The default
#                   is the way in which the running images were built.
#   HEALTH_TIMEOUT  The seconds that a container has to become healthy. The default is 120.
set -euo pipefail
cd "$(dirname "$0")/../.."
timeout=${HEALTH_TIMEOUT:-120}

say() { echo "compose-update: $*"; }
fail() {
	say "$@" >&2
	exit 1
}

# use_compose PATTERN: selects an installed Compose whose version matches, if there is one.
use_compose() {
	local candidate
	for candidate in 'docker compose' docker-compose; do
		if [[ $($candidate version --short 2>/dev/null) =~ $1 ]]; then
			program=$candidate
			return
		fi
	done
	return 1
}
compose() { $program "$@"; }

inspect() { docker inspect --format "$2" "$1"; }
label() { inspect "$1" "{{index .Config.Labels \"$2\"}}"; }
name() { inspect "$1" '{{slice .Name 1}}'; }

# list ARGUMENT...: runs `docker ps` on the project's containers, except those of `compose run`.
list() {
	docker ps --filter "label=com.docker.compose.project=$project" --filter label=com.docker.compose.oneoff=False "$@"
}
containers() { list --all --quiet --filter "label=com.docker.compose.service=$1"; }
# services PATTERN: prints the matching services that have a container.
services() { list --all --format '{{.Label "com.docker.compose.service"}}' | sort -u | grep -Ex "$1" || true; }

# state CONTAINER: prints the health of a running container, and the status of any other.
state() { inspect "$1" '{{if eq .State.Status "running"}}{{.State.Health.Status}}{{else}}{{.State.Status}}{{end}}'; }

# passes_check CONTAINER: runs its health check now. Docker reports a failure only after a minute.
passes_check() {
	local check
	read -ra check <<<"$(inspect "$1" '{{join (slice .Config.Healthcheck.Test 1) " "}}')"
	docker exec "$1" "${check[@]}" >/dev/null 2>&1
}

# await_health CONTAINER: fails, and prints the end of its log, if the container exits or stays unhealthy.
await_health() {
	local deadline=$((SECONDS + timeout))
	until [ "$(state "$1")" = healthy ] && passes_check "$1"; do
		if [ "$SECONDS" -ge "$deadline" ] || [ "$(inspect "$1" '{{.State.Status}}')" != running ]; then
			say "the last log lines of $(name "$1"):" >&2
			docker logs --tail 10 "$1" >&2
			return 1
		fi
		sleep 0.5
	done
}

up() {
	local output
	output=$(compose up --detach --no-deps --no-build "$@" 2>&1) || fail "stopped, because Compose failed: $output"
}

# recreate SERVICE...: replaces containers that each have their own volume, and so must stop first.
recreate() {
	local service
	up --force-recreate "$@"
	for service; do
		await_health "$(containers "$service")" || fail "stopped, because the new container of $service is not healthy." \
			"Its data is kept, and the other containers keep running. Fix the cause and run the update again."
		say "replaced $service"
	done
}

# roll SERVICE: replaces each container of a stateless service once its successor is healthy.
roll() {
	local old before new
	for old in $(containers "$1"); do
		before=$(containers "$1")
		up --no-recreate --scale "$1=$(($(wc -l <<<"$before") + 1))" "$1"
		new=$(containers "$1" | grep -vxF "$before") || fail "stopped, because Compose added no container to $1"
		surplus=$new
		await_health "$new" || fail "stopped, because the new container of $1 is not healthy." \
			"It is removed, and the other containers keep running. Fix the cause and run the update again."
		[ "$1" != proxy ] || sleep 2 # the load balancer's own check runs every second
		say "replacing $(name "$old") with $(name "$new")"
		surplus=$old
		remove_surplus
	done
}

# remove_surplus: restores the scale of the service that is being replaced, also after a failure or Ctrl-C.
remove_surplus() {
	[ -z "$surplus" ] || { docker stop "$surplus" && docker rm "$surplus"; } >/dev/null
	surplus=
}

# update_voters: replaces the unhealthy voters, and then each healthy one while all the others are healthy.
update_voters() {
	local voters voter other broken=() healthy=()
	voters=$(services 'consensus-[0-9]+')
	for voter in $voters; do
		if await_health "$(containers "$voter")"; then healthy+=("$voter"); else broken+=("$voter"); fi
	done
	if [ ${#broken[@]} -gt 0 ]; then # together, because each may need the others for a quorum
		say "replacing the unhealthy members first: ${broken[*]}"
		recreate "${broken[@]}"
	fi
	for voter in ${healthy[@]+"${healthy[@]}"}; do
		for other in $(compose config --services | grep -Ex 'consensus-[0-9]+'); do
			[ -n "$(containers "$other")" ] && await_health "$(containers "$other")" ||
				fail "stopped, because $other is not healthy, and replacing $voter could lose the quorum"
		done
		recreate "$voter"
	done
}

# keep VARIABLE VALUE: gives a variable the value that it had at the start, unless the environment or .env sets it.
keep() {
	[ -z "${!1+set}" ] && ! grep -qsE "^(export )?$1=" .env || return 0
	say "keeping $1=$2"
	export "$1=$2"
}

# outdated BALANCER: succeeds if the container is that of version 0.6 or earlier, or is older than a file that it mounts.
outdated() {
	local created file newer=
	[[ $(inspect "$1" '{{.Config.Env}}') = *PROXY_PROTOCOL=* ]] || return 0
	created=$(mktemp)
	touch -d "$(inspect "$1" '{{.Created}}')" "$created"
	while read -r file; do
		[[ ! -f $file || ! $file -nt $created ]] || newer=$file
	done <<<"$(inspect "$1" '{{range .Mounts}}{{println .Source}}{{end}}')"
	rm "$created"
	[ -n "$newer" ]
}

# update_balancer: replaces the load balancer only if that is needed, because it closes every client's connection.
update_balancer() {
	local balancer port published image arguments check=-c output
	balancer=$(containers haproxy)
	[ -n "$balancer" ] && outdated "$balancer" || return 0
	for port in CLIENT:2379 HTTP1:2378 CONSOLE:2400 BALANCER:8404; do
		published=$(inspect "$balancer" "{{range index .HostConfig.PortBindings \"${port#*:}/tcp\"}}{{println .HostIp .HostPort}}{{end}}" |
			awk '$1 == "127.0.0.1" && !seen++ {print $2}')
		[ -z "$published" ] || keep "HOLDFAST_${port%:*}_PORT" "$published"
	done
	# The balancer's image is not rebuilt, so a new HOLDFAST_TAG must also name the running one.
	image=$(inspect "$balancer" '{{.Config.Image}}')
	image=${image%:*}:$(inspect "$(containers proxy | sed -n 1p)" '{{.Config.Image}}' | sed 's/.*://')
	[[ $image != holdfast/* ]] || docker image inspect "$image" >/dev/null 2>&1 ||
		docker tag "$(inspect "$balancer" '{{.Image}}')" "$image"

	IFS='|' read -ra arguments <<<"$(inspect "$balancer" '{{join .Config.Cmd "|"}}')"
	[ "$(inspect "$balancer" '{{.Path}}')" != nginx ] || check=-t
	output=$(compose run --rm --no-deps -T haproxy "${arguments[@]}" "$check" 2>&1 </dev/null) ||
		fail "stopped, because the load balancer refuses its new configuration. The old one keeps running: $output"
	say "replacing the load balancer, whose configuration has changed; its clients will reconnect"
	recreate haproxy
}

[[ $timeout =~ ^[1-9][0-9]*$ ]] || fail "HEALTH_TIMEOUT is \"$timeout\": set it to a number of seconds"
use_compose . || fail "Compose is not installed"
sample=$(compose ps --quiet proxy | sed -n 1p)
[ -n "$sample" ] || fail "found no running system: start one with \`$program up\`, or set COMPOSE_PROJECT_NAME"
project=$(label "$sample" com.docker.compose.project)
# Compose 1 and 2 name and label containers differently.
version=$(label "$sample" com.docker.compose.version)
use_compose "^v?$version" || use_compose "^v?${version%%.*}\." || use_compose '^v?[2-9]' ||
	fail "Compose $version started this system, and only Compose 1 is installed"
# Without its override files, a secure system would come back with no TLS and empty volumes.
COMPOSE_FILE=${COMPOSE_FILE:-$(label "$sample" com.docker.compose.project.config_files | tr , :)}
export COMPOSE_FILE
say "updating the project $project from $COMPOSE_FILE, with $program"

while IFS='=' read -r variable value; do
	[[ ! $variable =~ ^HOLDFAST_[A-Z_]+$ || $value = unset ]] || keep "$variable" "$value"
done <<<"$(inspect "$sample" '{{range $name, $value := .Config.Labels}}{{$name}}={{println $value}}{{end}}')"

# Docker's names are unique, so a container that never starts serves as a lock.
lock=$project-update-lock
docker create --name "$lock" "$(inspect "$sample" '{{.Image}}')" >/dev/null ||
	fail "another update is running. If it was killed, run \`docker rm $lock\`."
surplus=
trap 'remove_surplus || true; docker rm "$lock" >/dev/null' EXIT

if [ -z "${BUILD:-}" ]; then
	BUILD=host
	[ "$(label "$sample" org.opencontainers.image.revision)" != unknown ] || BUILD=docker
fi
case $BUILD in
docker) compose build consensus-1 watch-hub lease-service proxy backup ;;
host) make --no-print-directory images ;;
none) ;;
*) fail "BUILD is \"$BUILD\": set it to docker, host or none" ;;
esac || fail "the build failed, and no container was replaced"

update_voters
for service in $(services 'replica-[0-9]+'); do recreate "$service"; done
for service in watch-hub lease-service proxy; do roll "$service"; done
update_balancer # after the proxies, because it may need their new ports
for service in $(services backup); do recreate "$service"; done
say "all Holdfast containers are replaced and healthy"
