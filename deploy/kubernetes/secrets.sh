#!/usr/bin/env bash
# Prints the namespace and the five Secrets that the manifests mount, from a directory with the
# layout of `make certs`:
#
#   deploy/kubernetes/secrets.sh certs | kubectl apply --server-side -f -
#
# For a Helm release, name its namespace, which must exist, and the release:
#
#   deploy/kubernetes/secrets.sh certs NAMESPACE RELEASE | kubectl apply --server-side -f -
#
# The output contains private keys. It never contains the key of a CA or a client.
set -euo pipefail
dir=${1:?usage: secrets.sh DIRECTORY [NAMESPACE [RELEASE]]}
namespace=${2:-holdfast} prefix=${3:+$3-}
for name in "${@:2}"; do
	[[ $name =~ ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$ ]] || { echo "secrets.sh: '$name' is not a valid name of a namespace or release" >&2; exit 1; }
done

# secret SERVICE FILE...: prints the Secret SERVICE-tls with those files of $dir/SERVICE.
secret() {
	local service=$1 file content
	shift
	printf -- '---\napiVersion: v1\nkind: Secret\nmetadata: {name: %s-tls, namespace: "%s"}\ndata:\n' "$prefix$service" "$namespace"
	for file; do
		content=$(base64 <"$dir/$service/$file" | tr -d '\n') || exit 1
		printf '  %s: "%s"\n' "$file" "$content"
	done
}

server=(server.crt server.key client-ca.crt)
peer=(peer.crt peer.key peer-ca.crt)
nats=(nats.crt nats.key nats-ca.crt)

# Collect everything first, so that a missing file leaves the existing Secrets unchanged.
all=$(
	[ $# -gt 1 ] || cat "$(dirname "$0")/namespace.yaml"
	secret consensus-node "${server[@]}" "${peer[@]}" "${nats[@]}"
	secret proxy "${server[@]}" "${peer[@]}"
	secret watch-hub "${peer[@]}" "${nats[@]}"
	secret lease-service "${peer[@]}" "${nats[@]}"
	secret nats "${nats[@]}"
)
printf '%s\n' "$all"
