#!/usr/bin/env bash
# Usage: licenses.sh PACKAGE...
# Prints the licences and notices of the Go standard library and of each third-party module that the packages link
# for GOOS and GOARCH. It fails if a module has no licence file.
set -euo pipefail
export LC_ALL=C
shopt -s nullglob nocaseglob

# section TITLE DIRECTORY prints the directory's licences and notices, if it has any.
section() {
	local file
	for file in "$2"/{licen[cs]e,copying,notice,patents}*; do
		[[ -f $file && $file != *.go ]] || continue
		printf '\n======== %s: %s\n\n' "$1" "${file##*/}"
		cat "$file"
	done
}

# Each line names a directory that may have a licence. Code that a module has copied can have its own, in the
# directory of the package or in any above it.
directories=$(
	go list -deps -f '{{with .Module}}{{.Path}} {{.Version}} {{$.ImportPath}} {{.Dir}}{{end}}' "$@" |
		grep -v '^github\.com/holdfastdb/' |
		while read -r module version package root; do
			while [ "$package" != "$module" ]; do
				echo "$package $version package $root${package#"$module"}"
				package=${package%/*}
			done
			echo "$module $version module $root"
		done | sort -u
)

echo 'These programs contain the following third-party software.'
# Distributions move Go's licence out of GOROOT. golang.org/x/sys has the same one.
go_root=$(go env GOROOT)
[ -f "$go_root/LICENSE" ] || go_root=$(go list -m -f '{{.Dir}}' golang.org/x/sys)
section "Go $(go env GOVERSION)" "$go_root"
while read -r path version kind directory; do
	licenses=("$directory"/{licen[cs]e,copying}*)
	if [[ $kind == module && ${#licenses[@]} == 0 ]]; then
		echo "licenses.sh: $path has no licence file in $directory, so it must not be shipped" >&2
		exit 1
	fi
	section "$path $version" "$directory"
done <<<"$directories"
