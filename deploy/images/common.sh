# Shared by the scripts in this directory, which source it. It changes to the root of the repository.
# shellcheck shell=bash
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit

umask 022 # the files in an image belong to root, and its programs run as other users
tag=${HOLDFAST_TAG:-dev}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Images hold Linux programs for the Docker engine's architecture. If those are also the host's
# programs they share bin/, so that nothing is linked twice.
arch=$(docker version --format '{{.Server.Arch}}')
programs=bin
[ "$(go env GOOS)/$(go env GOARCH)" = "linux/$arch" ] || programs=bin/linux_$arch

make_for_linux() { GOOS=linux GOARCH=$arch make --silent --no-print-directory OUT="$programs" "$1"; }
# compile NAME, compile_tool NAME: build one of Holdfast's programs, or one from tools/, as $programs/NAME.
compile() { make_for_linux "bin/$1"; }
compile_tool() { make_for_linux "$programs/$1"; }

# quietly COMMAND...: prints the command's output only if it fails.
quietly() {
	local output
	output=$("$@" 2>&1) || { echo "$output" >&2; return 1; }
}

# copy_ca_bundle ROOT: copies this host's trusted CAs to the path below ROOT at which Debian has them.
copy_ca_bundle() {
	local bundle
	# Debian and Alpine, Fedora, SUSE, macOS.
	for bundle in "${HOLDFAST_CA_BUNDLE:-/etc/ssl/certs/ca-certificates.crt}" /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
		if [ -s "$bundle" ]; then
			mkdir -p "$1/etc/ssl/certs"
			install -m 644 "$bundle" "$1/etc/ssl/certs/ca-certificates.crt"
			return
		fi
		[ -z "${HOLDFAST_CA_BUNDLE:-}" ] || break
	done
	echo "found no CA bundle: install ca-certificates, or set HOLDFAST_CA_BUNDLE to an existing PEM file" >&2
	return 1
}

# assemble STAGE ARGUMENT...: builds a stage of the Dockerfile from the files in $work/context/out
# instead of the output of its build stage. The arguments go to `docker build`.
assemble() {
	local stage=$1
	shift
	install -d -m 700 "$work/context/out/layout/"{data,secret}
	install -m 755 "$programs/health" "$work/context/out/"
	# The classic builder would also build the stages before the target, so keep only those that it needs.
	local stages=$stage name
	[ "$stage" = service ] || stages="third-party $stage"
	{
		echo 'ARG BASE_IMAGE'
		for name in $stages; do sed -n -e 's/--from=build //' -e "/^FROM .* AS $name\$/,/^\$/p" deploy/images/Dockerfile; done
	} >"$work/context/Dockerfile"
	quietly docker build --target "$stage" "$@" "$work/context"
	rm -rf "$work/context"
}

# add_health NAME BASE [STAGE]: builds the image that Compose runs for the third-party service NAME.
add_health() {
	mkdir -p "$work/context/deploy"
	cp -R "deploy/$1" "$work/context/deploy/"
	assemble "${3:-$1}" --build-arg BASE_IMAGE="$2" --tag "holdfast/$1:$tag"
	echo "holdfast/$1:$tag, from $2"
}
