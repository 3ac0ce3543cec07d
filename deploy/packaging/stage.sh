#!/usr/bin/env bash
# Usage: stage.sh PROGRAMS OS DESTINATION PREFIX
# Copies the programs in the directory PROGRAMS, which were built for OS and GOARCH, into DESTINATION, together
# with the files that accompany them. PREFIX is where DESTINATION will be at run time. Needs `make bin/share`.
set -euo pipefail
programs=$1 os=$2 destination=$3 prefix=$4
umask 022

put() { # mode, file, path below the destination
	mkdir -p "$(dirname "$destination/$3")"
	install -m "$1" "$2" "$destination/$3"
}

put 755 "$programs/holdfast" bin/holdfast
for service in consensus-node proxy watch-hub lease-service; do
	put 755 "$programs/$service" "bin/holdfast-$service"
done
for file in $(cd bin && find share -type f); do
	put 644 "bin/$file" "$file"
done
put 644 LICENSE share/doc/holdfast/LICENSE
# holdfast contains all four services.
GOOS=$os deploy/packaging/licenses.sh ./deploy/holdfast >"$destination/share/doc/holdfast/THIRD_PARTY_LICENSES"
put 644 deploy/packaging/holdfast.yml share/doc/holdfast/holdfast.yml

if [ "$os" = linux ]; then
	put 644 deploy/packaging/holdfast.sysusers lib/sysusers.d/holdfast.conf
	mkdir -p "$destination/lib/systemd/system"
	unit=$(<deploy/packaging/holdfast.service)
	printf '%s\n' "${unit%%@PREFIX@*}$prefix${unit#*@PREFIX@}" >"$destination/lib/systemd/system/holdfast.service"
fi
