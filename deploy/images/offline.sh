#!/usr/bin/env bash
# Builds the third-party images of docker-compose.yml without a registry:
#   offline.sh [--missing] [nats] [jaeger] [haproxy] [nginx] [prometheus]
#
# Without names, it builds all of them. Each base image is named holdfast-offline/NAME, so that it
# never hides an official one. With --missing, base images that Docker already has are reused.
#
# NATS and Jaeger are built from their Go modules. The others come from the packages of
# this host's distribution, which apt-get downloads and verifies; their images hold only the program
# and the shared libraries that it loads. Each program has the same path as in the official image.
# Jaeger's Go module lacks the web UI, so port 16686 serves only the query API.
set -euo pipefail
. "$(dirname "$0")/common.sh"
root=$work/base/root unpacked=$work/unpacked

# image NAME VERSION DATA UID ENTRYPOINT: builds a base image from the files in $root, with a
# directory DATA that UID can write to.
image() {
	local name=$1 version=$2 data=$3 uid=$4 entrypoint=$5
	mkdir -p "$work/base/empty"
	cat >"$work/base/Dockerfile" <<-EOF
		FROM scratch
		LABEL org.opencontainers.image.version="$version" org.opencontainers.image.source="made by make images-offline"
		COPY root /
		COPY --chown=$uid:$uid empty $data
		USER $uid:$uid
		ENTRYPOINT ["$entrypoint"]
	EOF
	quietly docker build --tag "holdfast-offline/$name" "$work/base"
	rm -rf "$work/base" "$work/debs" "$unpacked"
}

# copy FILE PATH: copies a program or library to PATH in the image.
copy() {
	mkdir -p "$root/$(dirname "$2")"
	install -m 755 "$1" "$root/$2"
}

# module_version TOOL MODULE: prints the version of MODULE in the tool's go.mod.
module_version() { awk -v module="$2" '$1 == module {print $2}' "tools/peers/$1/go.mod"; }

make_nats() {
	compile_tool nats-server
	copy "$programs/nats-server" nats-server
	image nats "$(module_version nats-server github.com/nats-io/nats-server/v2)" /data 65532 /nats-server
}

make_jaeger() {
	compile_tool jaeger
	copy "$programs/jaeger" cmd/jaeger/jaeger-linux
	image jaeger "$(module_version jaeger github.com/jaegertracing/jaeger)" /tmp 10001 /cmd/jaeger/jaeger-linux
}

# unpack PACKAGE: unpacks the package and the libraries that it depends on into $unpacked.
unpack() {
	if ! command -v apt-get >/dev/null; then
		echo "the offline image of $1 is made from a .deb package, and this host has no apt-get: use Debian 12, or a registry" >&2
		exit 1
	fi
	local names deb
	names=$(apt-cache depends --recurse --no-recommends --no-suggests --no-conflicts --no-breaks --no-replaces --no-enhances "$1" |
		grep -E '^(lib|gcc-|zlib)[^<:]*$' | sort -u) || { echo "apt does not know the package $1: run apt-get update" >&2; exit 1; }
	# Skip alternative dependencies that have no installation candidate, and JavaScript libraries.
	# shellcheck disable=SC2086 # word splitting is intended
	names=$(LC_ALL=C apt-cache policy "$1" $names |
		awk '/^[^ ]/ {name = $1; sub(":$", "", name)} /^  Candidate:/ && $2 != "(none)" && name !~ /^libjs-/ {print name}')
	mkdir -p "$work/debs" "$unpacked"
	# shellcheck disable=SC2086
	(cd "$work/debs" && apt-get download -qq -o APT::Sandbox::User=root $names)
	for deb in "$work"/debs/*.deb; do dpkg-deb -x "$deb" "$unpacked"; done
}

package_version() { dpkg-deb -f "$work"/debs/"$1"_*.deb Version; }

# take PROGRAM PATH: copies an unpacked program to PATH in the image, with the libraries that its
# loader lists.
take() {
	local loader paths multiarch library
	loader=$(find "$unpacked" -type f -name 'ld-linux-*.so.*' -print -quit)
	paths=$(find "$unpacked" -name '*.so*' -exec dirname {} + | sort -u | paste -sd: -)
	multiarch=$(basename "$(dirname "$loader")")
	copy "$unpacked/$1" "$2"
	"$loader" --library-path "$paths" --list "$unpacked/$1" | sed -n 's|.*=> \(/[^ ]*\) .*|\1|p' | while read -r library; do
		case $library in
		"$unpacked"/*) copy "$library" "usr/lib/$multiarch/$(basename "$library")" ;;
		*) echo "$1 needs $library, which is in none of the unpacked packages" >&2; exit 1 ;;
		esac
	done
	# Programs look for the loader in /lib64 on amd64 and in /lib on arm64.
	copy "$loader" "lib64/$(basename "$loader")"
	copy "$loader" "lib/$(basename "$loader")"
}

make_haproxy() {
	unpack haproxy
	take usr/sbin/haproxy usr/local/sbin/haproxy
	image haproxy "$(package_version haproxy)" /var/lib/haproxy 99 /usr/local/sbin/haproxy
}

make_nginx() {
	unpack nginx
	take usr/sbin/nginx usr/sbin/nginx
	image nginx "$(package_version nginx)" /var/lib/nginx 99 /usr/sbin/nginx
}

make_prometheus() {
	unpack prometheus
	take usr/bin/prometheus bin/prometheus
	image prometheus "$(package_version prometheus)" /prometheus 65534 /bin/prometheus
}

missing=
[ "${1:-}" != --missing ] || { missing=1; shift; }
[ $# -gt 0 ] || set -- nats jaeger haproxy nginx prometheus
compile health
for name; do
	declare -F "make_$name" >/dev/null || { echo "cannot build $name offline: choose nats, jaeger, haproxy, nginx or prometheus" >&2; exit 1; }
	if [ -z "$missing" ] || ! docker image inspect "holdfast-offline/$name" >/dev/null 2>&1; then
		"make_$name"
	fi
	add_health "$name" "holdfast-offline/$name" "${name/haproxy/haproxy-current}" # this base already has HAProxy
done
