#!/usr/bin/env bash
# Generates man pages and shell completions into bin/share, under the names that the programs are installed
# with. It runs the programs in bin/.
set -euo pipefail
links=$(mktemp -d)
trap 'rm -rf "$links"' EXIT
ln -s "$PWD/bin/holdfast" "$links/holdfast"
for service in consensus-node proxy watch-hub lease-service; do
	ln -s "$PWD/bin/$service" "$links/holdfast-$service"
done

rm -rf bin/share
mkdir -p bin/share/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
for program in "$links"/*; do
	name=${program##*/}
	"$program" completion bash >"bin/share/bash-completion/completions/$name"
	"$program" completion zsh >"bin/share/zsh/site-functions/_$name"
	"$program" completion fish >"bin/share/fish/vendor_completions.d/$name.fish"
done
go run ./tests/repo/docs/docgen -bin "$links" -prefix holdfast- -man bin/share/man/man1
