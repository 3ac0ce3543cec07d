#!/usr/bin/env bash
# Usage: tools/release.sh VERSION MODULE...
# Creates the commit and the tags that `go install` and `go get` need for VERSION. The modules must be
# in dependency order. A second commit restores the development state. Nothing is pushed.
set -euo pipefail
cd "$(dirname "$0")/.."
version=v${1#v}
shift
repository=github.com/holdfastdb/holdfast
version_file=services/version/version.go

fail() {
	echo "release: $*" >&2
	exit 1
}

# edit FILE SCRIPT applies a sed script in place; the -i option is not portable.
edit() {
	local text
	text=$(sed -E "$2" "$1")
	printf '%s\n' "$text" >"$1"
}

# h1 turns the lines "SHA256  NAME" into a checksum of go.sum; see golang.org/x/mod/sumdb/dirhash.
h1() {
	printf 'h1:%s' "$(printf '%b' "$(LC_ALL=C sort -k2 | sha256sum | cut -c1-64 | sed 's/../\\x&/g')" | base64)"
}

# sums MODULE prints the module's two lines of go.sum. Go adds the repository's LICENSE to each module.
sums() {
	local path=$repository/$1
	echo "$path $version $({ sha256sum LICENSE && cd "$1" && git ls-files -z | xargs -0 sha256sum; } | sed "s|  |  $path@$version/|" | h1)"
	echo "$path $version/go.mod $(cd "$1" && sha256sum go.mod | h1)"
}

number='(0|[1-9][0-9]*)'
identifier="($number|[0-9]*[A-Za-z-][0-9A-Za-z-]*)"
[[ $version =~ ^v[01]\.$number\.$number(-$identifier(\.$identifier)*)?$ && $version != v0.0.0 ]] ||
	fail "VERSION must look like v0.2.0 or v1.0.0-rc.1, not $version; from v2 on, Go needs new module paths"
[ -z "$(git status --porcelain --untracked-files=no)" ] || fail 'the working tree has changes; commit or stash them'
tags=("$version")
for module in "$@"; do tags+=("$module/$version"); done
[ -z "$(git tag --list "${tags[@]}")" ] || fail "$version is tagged already; a published version must never change"

start=$(git rev-parse HEAD)
trap 'git tag --list "${tags[@]}" | xargs git tag --delete >/dev/null; git reset --quiet --hard "$start"' EXIT

edit "$version_file" "s/^([[:space:]]Holdfast = )\".*\"/\\1\"$version\"/"
[[ $version == *-* ]] || edit CHANGELOG.md "s/^## Unreleased\$/## $version ($(date -u +%F))/"
for module in "$@"; do
	for sibling in $(sed -nE "s|^.*$repository/([a-z-]+) => .*|\\1|p" "$module/go.mod"); do
		go mod edit -dropreplace="$repository/$sibling" -require="$repository/$sibling@$version" "$module/go.mod"
		sums "$sibling" >>"$module/go.sum"
	done
	LC_ALL=C sort -s -k1,1 -o "$module/go.sum" "$module/go.sum"
	# A checkout of the tag builds without downloading its own modules.
	go work edit -replace="$repository/$module@$version=./$module"
done
git commit --quiet --all --message "Release $version" \
	--message 'go install refuses replace directives, so each module requires its siblings at this version.'
for tag in "${tags[@]}"; do git tag --annotate --message "Holdfast $version" "$tag"; done

git checkout --quiet "$start" -- . ':!CHANGELOG.md'
grep -q '^## Unreleased$' CHANGELOG.md || edit CHANGELOG.md "s/^## $version /## Unreleased\\"$'\n\\\n&/'
git commit --quiet --all --message "Resume development after $version" \
	--message 'Between releases the modules use the sibling directories.'
trap - EXIT
# GitHub starts no workflow for a push of more than three tags, so the version's own tag goes alone.
echo "Tagged $version. To publish it: git push --atomic origin HEAD ${tags[*]:1} && git push origin $version"
