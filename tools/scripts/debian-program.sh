#!/usr/bin/env bash
# Usage: tools/scripts/debian-program.sh TARGET
# Provides the server that has TARGET's base name: the installed one, or else that of the Debian package with
# this name. Installing the package would start the server, so it is only unpacked, with any missing libraries.
set -euo pipefail
target=$1 name=${1##*/}
mkdir -p "$(dirname "$target")"
if installed=$(PATH=$PATH:/usr/sbin command -v "$name"); then
	ln -sf "$installed" "$target"
	exit
fi
command -v apt-get >/dev/null || { echo "$name is not installed" >&2; exit 1; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
packages=$(LC_ALL=C apt-get install --simulate --no-install-recommends "$name" | awk '$1 == "Inst" {print $2}')
# shellcheck disable=SC2086 # word splitting is intended
(cd "$work" && apt-get download -qq -o APT::Sandbox::User=root $packages)
for package in "$work"/*.deb; do dpkg-deb -x "$package" "$target.root"; done
root=$(cd "$target.root" && pwd)
libraries=$(find "$root" -name '*.so*' -exec dirname {} + | sort -u | paste -sd: -)
printf '#!/usr/bin/env bash\nLD_LIBRARY_PATH=%q exec %q "$@"\n' "$libraries" "$root/usr/sbin/$name" >"$target"
chmod +x "$target"
