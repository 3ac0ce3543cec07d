#!/usr/bin/env bash
# Rebuilds Holdfast's images, and replaces the containers of a running Compose system one at a time.
# COMPOSE_PROJECT_NAME selects another project than the default one. The script also reads:
#
#   BUILD           docker (as `up --build` does), host (as `make images` does) or none. The default
#                   is the way in which the running images were built.
#   HEALTH_TIMEOUT  The seconds that a container has to become healthy. The default is 120.
#   HOLDFAST_USER   NAME:PASSWORD of any user, if you have enabled auth without certificates.
set -euo pipefail
cd "$(dirname "$0")/../.."
timeout=${HEALTH_TIMEOUT:-120}
included=holdfast.configuration # the label of an image that contains its configuration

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

# status ARGUMENT...: runs the new version's `holdfast status`. The backup has that program, and a client certificate.
status() {
	local flags=(--endpoints=http://proxy:2379)
	[[ $(inspect "$(containers proxy | sed -n 1p)" '{{.Config.Env}}') != *ETCD_LISTEN_CLIENT_URLS=https:* ]] ||
		flags=(--endpoints=https://proxy:2379 --cacert=/tls/client-ca.crt --cert=/tls/client.crt --key=/tls/client.key)
	compose run --rm --no-deps -T ${HOLDFAST_USER:+-e HOLDFAST_USER} backup status "${flags[@]}" "$@" </dev/null
}

# replace_member MEMBER: replaces a healthy member once the cluster can do without it.
replace_member() {
	local output
	output=$(status --can-stop "$1" --wait "${timeout}s" 2>&1) ||
		fail "stopped, because \`holdfast status\` does not confirm that writes continue without $1: $output"
	recreate "$1"
}

# healthy SERVICE: succeeds if all its containers are or become healthy.
healthy() {
	local container
	for container in $(containers "$1"); do await_health "$container" || return; done
}

# update_members: replaces what is unhealthy, which the new version may repair, and then each healthy member.
update_members() {
	local service broken=() working=()
	for service in $(services 'consensus-[0-9]+') $(services 'replica-[0-9]+'); do
		if healthy "$service"; then working+=("$service"); else broken+=("$service"); fi
	done
	if [ ${#broken[@]} -gt 0 ]; then # together, because each may need the others for a quorum
		say "replacing the unhealthy members first: ${broken[*]}"
		recreate "${broken[@]}"
	fi
	for service in watch-hub lease-service proxy; do healthy "$service" || roll "$service"; done
	for service in ${working[@]+"${working[@]}"}; do replace_member "$service"; done
}

# keep VARIABLE VALUE: gives a variable the value that it had at the start, unless the environment or .env sets it.
keep() {
	[ -z "${!1+set}" ] && ! grep -qsE "^(export )?$1=" .env || return 0
	say "keeping $1=$2"
	export "$1=$2"
}

# copy_step IMAGE: prints the Dockerfile's instruction that adds the configuration to a third-party image, if any.
copy_step() {
	local stage=${1%:*}
	[[ $stage != holdfast/* ]] ||
		sed -n "/^FROM third-party AS ${stage##*/}\$/,/^\$/p" deploy/images/Dockerfile | grep '^COPY ' || true
}

# configure IMAGE NEW: builds the image NEW from IMAGE and the current configuration. That needs no registry.
configure() {
	printf '%s\n' "FROM $1" "$(copy_step "$1")" "LABEL $included=included" |
		docker build --quiet --tag "$2" --file - . >/dev/null || fail "stopped, because $2 could not be built"
}

# outdated BALANCER: succeeds if the container is older than a file that it mounts, or contains
# another configuration than the checkout.
outdated() {
	local created file path source destination newer=
	read -r _ _ file path <<<"$(copy_step "$(inspect "$1" '{{.Config.Image}}')")"
	created=$(mktemp)
	touch -d "$(inspect "$1" '{{.Created}}')" "$created"
	while read -r destination source; do
		[[ ! -f $source || ! $source -nt $created ]] || newer=$source
		[[ -z $destination || $path != "$destination"* ]] || file= # the mount hides the image's file
	done <<<"$(inspect "$1" '{{range .Mounts}}{{println .Destination .Source}}{{end}}')"
	rm "$created"
	[ -n "$newer" ] || { [ -n "$file" ] && ! docker cp "$1:$path" - | tar -xOf - | cmp -s - "$file"; }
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
	# The new image gets its name only after the check, so that a later `up` cannot start a broken one.
	image=$(inspect "$balancer" '{{.Config.Image}}')
	if [ -n "$(copy_step "$image")" ]; then
		candidate=${image%:*}:$lock
		configure "$image" "$candidate"
	fi
	IFS='|' read -ra arguments <<<"$(inspect "$balancer" '{{join .Config.Cmd "|"}}')"
	[ "$(inspect "$balancer" '{{.Path}}')" != nginx ] || check=-t
	output=$([ -z "$candidate" ] || export HOLDFAST_TAG=$lock
		compose run --rm --no-deps -T haproxy "${arguments[@]}" "$check" 2>&1 </dev/null) ||
		fail "stopped, because the load balancer refuses its new configuration. The old one keeps running: $output"
	[ -z "$candidate" ] || docker tag "$candidate" "${image%:*}:$tag"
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

# Docker's names are unique, so a container that never starts serves as a lock. This script refers to images
# only by name: after a rebuild, the containerd image store no longer knows the ID of a running container's image.
lock=$project-update-lock
if ! output=$(docker create --name "$lock" "$(inspect "$sample" '{{.Config.Image}}')" 2>&1); then
	docker container inspect "$lock" >/dev/null 2>&1 || fail "cannot create the container $lock: $output"
	fail "another update is running. If it was killed, run \`docker rm $lock\`."
fi
surplus= candidate=
trap 'remove_surplus || true; [ -z "$candidate" ] || docker rmi "$candidate" >/dev/null || true; docker rm "$lock" >/dev/null' EXIT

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

# A process with the cluster secret refuses callers without it, so the callers get it first.
if inspect "$(containers consensus-1)" '{{.Config.Env}}' 2>/dev/null | grep -qv HOLDFAST_CLUSTER_SECRET_FILE=; then
	for service in proxy watch-hub lease-service; do roll "$service"; done
	update_members
else
	update_members
	for service in watch-hub lease-service proxy; do roll "$service"; done
fi
tag=$(inspect "$(containers proxy | sed -n 1p)" '{{.Config.Image}}' | sed 's/.*://') # HOLDFAST_TAG may be new
update_balancer # after the proxies, because it may need their new ports
for service in $(services backup); do recreate "$service"; done
say "all Holdfast containers are replaced and healthy"
