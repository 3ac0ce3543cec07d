#!/usr/bin/env bash
# Usage: tools/scripts/release.sh VERSION MODULE...
# Creates the commit and the tags that `go install` and `go get` need for VERSION. The modules must be
# in dependency order. A second commit starts the next version. Nothing is pushed. Needs bin/modsum.
set -euo pipefail
cd "$(dirname "$0")/../.."
version=v${1#v}
shift
repository=github.com/holdfastdb/holdfast
version_file=services/base/version/version.go
chart=deploy/helm/holdfast/Chart.yaml
manual=(README.md docs/*.md)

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

# set_version BUILD CHART replaces the development version in the source and the manual, and sets the chart's.
set_version() {
	local page
	edit "$version_file" "s/^([[:space:]]Holdfast = )\".*\"/\\1\"$1\"/"
	edit "$chart" "s/^version: .*/version: $2/"
	for page in $(grep -lF "$development" "${manual[@]}"); do
		edit "$page" "s/${development//./\\.}/$1/g"
	done
}

# announce_tags deletes the manual's remarks that no release is tagged.
announce_tags() {
	local page remark='There is no tagged release yet\.'
	for page in $(grep -l 'no tagged release' "${manual[@]}"); do
		edit "$page" "/^$remark\$/d; s/ $remark//; s/^$remark //; s/no tagged release, //"
	done
	if grep -n 'no tagged release' "${manual[@]}"; then
		fail 'the manual would deny its own release: reword the lines above'
	fi
}

# sums MODULE prints the module's two lines of go.sum, for its tracked files as they are now.
sums() {
	local git_dir tree
	git add --update && tree=$(git write-tree) && git_dir=$(cd "$(git rev-parse --git-common-dir)" && pwd -P) &&
		bin/modsum "${git_dir%/*}" "$tree" "$1" "$repository/$1" "$version"
}

number='(0|[1-9][0-9]*)'
identifier="($number|[0-9]*[A-Za-z-][0-9A-Za-z-]*)"
[[ $version =~ ^v[01]\.$number\.$number(-$identifier(\.$identifier)*)?$ && $version != v0.0.0 ]] ||
	fail "VERSION must look like v0.2.0 or v1.0.0-rc.1, not $version; from v2 on, Go needs new module paths"
[ -z "$(git status --porcelain --untracked-files=no)" ] || fail 'the working tree has changes; commit or stash them'
tags=("$version")
for module in "$@"; do tags+=("$module/$version"); done
[ -z "$(git tag --list "${tags[@]}")" ] || fail "$version is tagged already; a published version must never change"
development=$(sed -nE 's/^[[:space:]]Holdfast = "(.*-dev)"$/\1/p' "$version_file")
[ -n "$development" ] || fail "$version_file has no development version; release from a branch, not from a tag"

# Work continues on the version that a pre-release announces, or else on the next minor one. It never goes back.
IFS=.- read -r major minor patch prerelease <<<"${version#v}"
if [ -n "$prerelease" ]; then next=$major.$minor.$patch; else next=$major.$((minor + 1)).0; fi
next=$(printf '%s\n' "$next" "${development%-dev}" | sort -t. -k1,1n -k2,2n -k3,3n | tail -n 1)

start=$(git rev-parse HEAD)
trap 'git tag --list "${tags[@]}" | xargs git tag --delete >/dev/null; git reset --quiet --hard "$start"' EXIT

set_version "$version" "${version#v}"
announce_tags
[ -n "$prerelease" ] || edit CHANGELOG.md "s/^## Unreleased\$/## $version ($(date -u +%F))/"
known_sums=
for module in "$@"; do
	for sibling in $(sed -nE "s|^.*$repository/([a-z-]+) => .*|\\1|p" "$module/go.mod"); do
		go mod edit -dropreplace="$repository/$sibling" -require="$repository/$sibling@$version" "$module/go.mod"
		grep -F "$repository/$sibling " <<<"$known_sums" >>"$module/go.sum" || fail "$sibling must come before $module"
	done
	LC_ALL=C sort -s -k1,1 -o "$module/go.sum" "$module/go.sum"
	known_sums+=$'\n'$(sums "$module")
	# A checkout of the tag builds without downloading its own modules.
	go work edit -replace="$repository/$module@$version=./$module"
done
git commit --quiet --all --message "Release $version" \
	--message 'go install refuses replace directives, so each module requires its siblings at this version.'
for tag in "${tags[@]}"; do git tag --annotate --message "Holdfast $version" "$tag"; done

git checkout --quiet "$start" -- . ':!CHANGELOG.md'
set_version "$next-dev" "$next"
announce_tags
grep -q '^## Unreleased$' CHANGELOG.md || edit CHANGELOG.md "s/^## $version /## Unreleased\\"$'\n\\\n&/'
git commit --quiet --all --message "Resume development after $version" \
	--message "The version is $next-dev, and the modules use the sibling directories again."
trap - EXIT
# GitHub starts no workflow for a push of more than three tags, so the version's own tag goes alone.
echo "Tagged $version. To publish it: git push --atomic origin HEAD ${tags[*]:1} && git push origin $version"
