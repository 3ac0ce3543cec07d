# ---- Documentation ------------------------------------------------------------------------------

## docs: Regenerate the flag reference in docs/flags.md
.PHONY: docs
docs: build
	go run ./tests/repo/docs/docgen -reference docs/flags.md

## man: Generate man pages into bin/man/man1
.PHONY: man
man: build
	go run ./tests/repo/docs/docgen -man bin/man/man1

# ---- Packages -----------------------------------------------------------------------------------

PREFIX ?= /usr/local
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.PHONY: bin/share
bin/share: build
	@deploy/packaging/share.sh

## install: Install the programs, man pages, completions and systemd unit under PREFIX (/usr/local)
.PHONY: install
install: bin/share
	deploy/packaging/stage.sh bin "$$(go env GOOS)" '$(DESTDIR)$(PREFIX)' '$(PREFIX)'

## dist: Write tarballs, .deb and .rpm packages and checksums to dist/; PLATFORMS=linux/amd64 selects one
.PHONY: dist
dist: bin/share bin/nfpm
	@GO_LDFLAGS='$(LDFLAGS)' deploy/packaging/dist.sh $(PLATFORMS)

## release: Commit and tag VERSION=v0.2.0 so that `go install` and `go get` work; pushes nothing
.PHONY: release
release: bin/modsum
	@test '$(origin VERSION)' != file || { echo 'VERSION is required, for example: make release VERSION=v0.2.0' >&2; exit 1; }
	@tools/scripts/release.sh "$$VERSION" $(MODULES)

# The programs never run, so the compiler need not optimize them. Only holdfast is linked; it contains the others.
## cross-check: Compile the programs and the quick tests for every platform in PLATFORMS
.PHONY: cross-check
cross-check:
	@host=$$(go env GOOS)/$$(go env GOARCH); for p in $(PLATFORMS); do echo "compiling for $$p"; \
	export GOOS=$${p%/*} GOARCH=$${p#*/}; set --; [ $$p = $$host ] || set -- -gcflags='all=-N -l -dwarf=false'; \
	go list "$$@" -export -f '{{""}}' ./deploy/embed/... $(foreach m,$(filter-out holdfast,$(OURS)),./$(m)/cmd/...); \
	go list "$$@" -tags=simulation,invariants -test -export -f '{{""}}' $(addprefix ./,$(QUICK_RACED) $(QUICK_SUITES)); \
	go build "$$@" -ldflags '$(LDFLAGS)' -o /dev/null ./deploy/holdfast; done
