# ---- Checks and generated code --------------------------------------------------------------------

## lint: Run golangci-lint, go vet and buf lint, and check the modules and for dead code
.PHONY: lint lint-go lint-proto
lint: modules dead-code lint-proto lint-go
lint-go: bin/golangci-lint line-length
	go vet $(PATTERNS)
	bin/golangci-lint run $(PATTERNS)
lint-proto: bin/buf
	cd proto && ../bin/buf lint

# The analysis starts at the programs outside tests/, so code that only tests reach counts as dead.
## dead-code: Check that the programs can reach every function, except tools/build/deadcode/test-support.txt
.PHONY: dead-code
dead-code: bin/deadcode
	@found=$$(bin/deadcode -filter '^github.com/holdfastdb/holdfast/' $(DEAD_CODE_FORMAT) $(filter-out ./tests/%,$(PATTERNS))); \
	allowed=$$(grep '^[^#]' tools/build/deadcode/test-support.txt | paste -s -d '|' -); \
	! printf '%s' "$$found" | grep -Ev " ($$allowed)\$$" >&2 || { echo 'no program reaches these functions: delete them' >&2; exit 1; }
DEAD_CODE_FORMAT := -f '{{range .Funcs}}{{.Position}}: {{$$.Name}}.{{.Name}}{{"\n"}}{{end}}'

# Only lines that have changed since the latest release must fit into 120 columns.
.PHONY: line-length
line-length: bin/golangci-lint
	bin/golangci-lint run --enable-only lll --new-from-rev $(LATEST_RELEASE) $(PATTERNS)

## fix: Format the code and apply the linters' automatic fixes
.PHONY: fix
fix: bin/golangci-lint
	bin/golangci-lint run --fix $(PATTERNS)

## modules: Check dependency versions and that each module resolves all its imports with GOWORK=off
.PHONY: modules
modules: versions
	@for m in $(PACKAGED); do GOWORK=off go list -C $$m -deps -test ./... >/dev/null; done

## versions: Check that all modules use the same version of each dependency
.PHONY: versions
versions:
	@awk -f tools/scripts/versions.awk $(addsuffix /go.mod,$(MODULES))

## gen: Regenerate the Go code in proto/
.PHONY: gen
gen: $(GEN_TOOLS)
	cd proto && ../bin/buf lint
	find proto -name '*.pb.go' -delete
	cd proto && ../bin/buf generate
	gofmt -w proto/holdfast

# Generates into a copy, so that the check also works with uncommitted changes.
## gen-check: Check that the generated code in proto/ is current
.PHONY: gen-check
gen-check: $(GEN_TOOLS)
	@copy=$$(mktemp -d); trap 'rm -rf "$$copy"' EXIT; \
	cp -r proto "$$copy/proto"; ln -s "$(CURDIR)/bin" "$$copy/bin"; \
	find "$$copy/proto" -name '*.pb.go' -delete; \
	(cd "$$copy/proto" && ../bin/buf generate); gofmt -w "$$copy/proto/holdfast"; \
	diff -r proto "$$copy/proto" || { echo 'the generated code in proto/ is stale: run make gen and commit the result' >&2; exit 1; }

## compat-check: Check the documented Go packages and the protobuf contracts against the latest release
.PHONY: compat-check
compat-check: bin/apidiff bin/buf $(RELEASED_SOURCE)
	tools/scripts/contract-check.sh $(RELEASED_SOURCE)
	tools/scripts/api-check.sh $(RELEASED_SOURCE)

# The container tests use Compose 5, so this prefers docker-compose, which is 1.29 on Debian 12.
## compose-check: Validate docker-compose.yml and its overrides with the installed Compose
.PHONY: compose-check
compose-check:
	@if command -v docker-compose >/dev/null; then compose=docker-compose; \
	elif docker compose version >/dev/null 2>&1; then compose='docker compose'; \
	else $(call skip,Compose is not installed); fi; \
	$$compose -f docker-compose.yml config -q; \
	for override in docker-compose.secure.yml deploy/haproxy/compose.yml deploy/nginx/compose.yml; do \
	$$compose -f docker-compose.yml -f $$override config -q; done; \
	echo "the Compose files are valid for Compose $$($$compose version --short)"

## rules-check: Check the Prometheus configuration and alert rules with promtool
.PHONY: rules-check
rules-check:
	@if [ ! -e bin/promtool ] && ! command -v promtool >/dev/null && ! command -v apt-get >/dev/null; then \
	$(call skip,promtool is not installed); \
	else $(MAKE) --no-print-directory bin/promtool && cd deploy/prometheus && ../../bin/promtool check config prometheus.yml && \
	../../bin/promtool test rules ./*_test.yml; fi
# Debian 12 has promtool in the package prometheus; later releases have a package of that name.
bin/promtool:
	@mkdir -p bin; if command -v promtool >/dev/null; then ln -s "$$(command -v promtool)" $@; exit; fi; \
	work=$$(mktemp -d); trap 'rm -rf "$$work"' EXIT; cd "$$work"; \
	package=$$(apt-cache show promtool 2>/dev/null | grep -q '^Package:' && echo promtool || echo prometheus); \
	apt-get download -qq -o APT::Sandbox::User=root $$package; dpkg-deb -x ./*.deb .; cp usr/bin/promtool '$(CURDIR)/bin/promtool'

## manifests-check: Check the Helm chart, the Kubernetes manifests, the Compose files and the GitHub workflows
.PHONY: manifests-check
manifests-check: build bin/certs bin/reuse
	@cd tests/external/manifests && GOWORK=off $(TEST_WITHOUT_RACE) ./...

## tidy: Tidy every go.mod and align dependency versions
.PHONY: tidy
tidy:
	for m in $(MODULES); do (cd $$m && GOWORK=off go mod tidy); done
	go work sync
	for m in $(MODULES); do (cd $$m && GOWORK=off go mod tidy); done
	@$(MAKE) --no-print-directory versions
