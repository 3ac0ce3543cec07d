# How Holdfast is built, run and checked. `make help` lists the targets.
# This file has those for daily work, and tools/make has a file for each other topic.

# The modules of go.work, in dependency order.
MODULES := proto services proxy consensus-node watch-hub lease-service cli deploy tests
# The modules that contain Go files.
PACKAGED = $(foreach m,$(MODULES),$(if $(shell find $(m) -name '*.go' -print -quit),$(m)))
PATTERNS = $(foreach m,$(PACKAGED),./$(m)/...)

# The version comes from the commit's git tag. Without a tag, the build uses the version in the source.
VERSION ?= $(shell git describe --tags --exact-match --match 'v*' 2>/dev/null)
VERSION_PACKAGE := github.com/holdfastdb/holdfast/services/base/version
LDFLAGS := -s -w -X $(VERSION_PACKAGE).GitSHA=$(shell git rev-parse --short HEAD 2>/dev/null) \
	$(if $(VERSION),-X $(VERSION_PACKAGE).Holdfast=$(VERSION))
# Builds, linters and tests use the same flags, so that they share one compilation of each package, and with
# -trimpath so do all checkouts. Only the race detector and other platforms need their own.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath -buildvcs=false,$(shell go env GOFLAGS)) -trimpath -buildvcs=false

# The latest release is the only one that the tests build. tests/data/upgrade has recorded data of all releases.
LATEST_RELEASE := $(shell cat tests/internal/framework/release.txt 2>/dev/null)
RELEASE_ABBREVIATED := $(shell cut -c1-8 tests/internal/framework/release.txt 2>/dev/null)
RELEASED := bin/released-$(RELEASE_ABBREVIATED)
RELEASED_SOURCE := bin/source-$(RELEASE_ABBREVIATED)
# The other programs that the tests run.
TEST_TOOLS := bin/etcdctl bin/etcdutl bin/nats-server bin/etcd bin/haproxy $(RELEASED)
# tests/internal/sim needs these. Without them it builds each test binary a second time.
SIMULATION_TAGS := -tags=simulation,invariants
SIMULATION_LINKING := -checklinkname=0
SIMULATION_FLAGS := $(SIMULATION_TAGS) -ldflags=$(SIMULATION_LINKING)
# `make lint` runs go vet. Many tests wait for timers, so it takes three packages to keep two CPUs busy. More
# would starve the servers, whose timeouts are real.
CACHEABLE_TEST_FLAGS := -p 3 -timeout 30m -vet=off $(SIMULATION_FLAGS)
GO_TEST_FLAGS := -shuffle=on $(CACHEABLE_TEST_FLAGS)
# Tests keep their data in memory, so that their results do not depend on the speed of the disk.
IN_MEMORY := '$(CURDIR)/tools/scripts/in-memory.sh'
GO_TEST := $(IN_MEMORY) go test
# Like go test with GO_TEST_FLAGS, but it leaves out the packages that have passed with the same inputs, unless
# REUSE=off is set. See tests/repo/reuse.
REUSING_TEST := '$(CURDIR)/bin/reuse' test -p 3 -with=-test.timeout=30m -with=-test.shuffle=on \
	-build=$(SIMULATION_TAGS) -build='-ldflags=-s -w $(SIMULATION_LINKING)'

# $(call skip,REASON) ends a recipe line that cannot run on this machine. That is a failure if CI is set.
skip = { echo 'cannot run $@: $(1)' >&2; [ -z "$${CI:-}" ] || exit 1; echo 'SKIPPED: $@' >&2; exit 0; }

# $(call need,COMMAND,PACKAGE) notes a Debian package as missing if the command fails. $(needed) then names them all.
need = $(1) >/dev/null 2>&1 || missing="$${missing:-} $(2)";
needed = [ -z "$${missing:-}" ] || { echo "install these Debian packages or their equivalents first:$$missing" >&2; exit 1; }

# A recipe line stops at its first failing command.
.SHELLFLAGS := -eu -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

# Lists these six targets, and then each other one with a "## " comment under the title of its section.
.PHONY: help
help:
	@awk -v first='build run cluster check test ci' -f tools/scripts/help.awk $(MAKEFILE_LIST)

# ---- Building -----------------------------------------------------------------------------------

## build: Build the five programs into bin/ as static binaries
.PHONY: build
build: bin/holdfast bin/proxy bin/consensus-node bin/watch-hub bin/lease-service

# The directory of the programs and tools. deploy/images changes it to cross-compile.
OUT := bin

# These targets are phony because go build decides what is out of date.
.PHONY: bin/holdfast bin/proxy bin/consensus-node bin/watch-hub bin/lease-service bin/cluster bin/health bin/certs
bin/holdfast:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./deploy/holdfast
bin/proxy:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./proxy/cmd/proxy
bin/consensus-node:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./consensus-node/cmd/consensus-node
bin/watch-hub:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./watch-hub/cmd/watch-hub
bin/lease-service:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./lease-service/cmd/lease-service
bin/health:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./deploy/health
bin/cluster:
	@go build -o $(OUT)/$(@F) ./deploy/cluster
bin/certs:
	@go build -o $(OUT)/$(@F) ./deploy/certs

# ---- Running ------------------------------------------------------------------------------------

# exec: signals to make's child must reach the runner, not a shell.
## run: Run one standalone member on 127.0.0.1:2379 with its data in default.holdfast and the console on port 2400; Ctrl-C stops it
.PHONY: run
run: bin/holdfast bin/cluster
	@echo 'holdfast: the console will be at http://127.0.0.1:2400'
	@exec bin/cluster standalone -- --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
	--listen-console-urls http://127.0.0.1:2400 --console-writes

## cluster: Run the split system as local processes, with clients on ports 2379 and 22379; Ctrl-C stops it
.PHONY: cluster
cluster: build bin/cluster bin/nats-server
	@exec bin/cluster --quiet

## cluster-start: Restart an exited process of a running `make cluster`, for example P=n1
.PHONY: cluster-start
cluster-start: bin/cluster
	@test -n '$(P)' || { echo 'P is required, for example: make cluster-start P=n1' >&2; exit 1; }
	@exec bin/cluster start '$(P)'

## certs: Write development CAs and certificates to certs/; CERTS_FLAGS='--user alice' adds flags
.PHONY: certs
certs: bin/certs
	@bin/certs $(CERTS_FLAGS)

## clean-data: Delete the data of `make run` and `make cluster`
.PHONY: clean-data
clean-data:
	rm -rf -- default.holdfast cluster.holdfast

# ---- Tests ----------------------------------------------------------------------------------------

.PHONY: test-programs bin/reuse
test-programs: build bin/cluster bin/certs bin/reuse $(TEST_TOOLS)
bin/reuse:
	@go build -o $@ ./tests/repo/reuse

# The race detector would find nothing of ours in the suites that only drive binaries, or in the simulations that
# have one goroutine. The longest come first, so that they do not end the run alone.
SUITES := $(filter-out tests/faults/model,$(foreach g,faults data api operate repo,$(wildcard tests/$(g)/*))) \
	consensus-node/internal/sim lease-service/internal/decider
# These have their own targets.
SEPARATE_SUITES := $(patsubst %/upstream,%/upstream/kills,$(wildcard tests/external/*))

# The other packages have Holdfast's code in the process of their tests.
RACED = $(filter-out $(SUITES) $(SEPARATE_SUITES),$(patsubst github.com/holdfastdb/holdfast/%,%,$(shell go list $(PATTERNS))))
# Page faults in the detector's shadow memory can take half of a test's CPU time. So the detector uses huge pages, and
# clears up to 4 MiB by writing to them instead of mapping new ones.
RACE_OPTIONS := atexit_sleep_ms=0 no_huge_pages_for_shadow=0 clear_shadow_mmap_threshold=4194304
RACE_ENVIRONMENT := CGO_ENABLED=1 GORACE="$(RACE_OPTIONS) $${GORACE:-}"
GO_TEST_RACE = $(RACE_ENVIRONMENT) $(GO_TEST) -race
TEST_WITHOUT_RACE = $(IN_MEMORY) $(REUSING_TEST)
TEST_WITH_RACE = $(RACE_ENVIRONMENT) $(TEST_WITHOUT_RACE) -build=-race

# The quick set. With -short, it must not need root, etcd or a released build.
QUICK_RACED = tests/components/watchsim $(filter-out tests/% consensus-node/app,$(RACED))
QUICK_SUITES := tests/faults/robustness tests/api/tls tests/repo/docs consensus-node/internal/sim lease-service/internal/decider

# The race detector compiles everything a second time, so only test-all turns it on for the quick set.
RACE ?= $(filter test-all,$(MAKECMDGOALS))

# test-all runs the whole of QUICK_SUITES later, beside the other suites.
ALL ?= $(filter test-all,$(MAKECMDGOALS))

# With TESTS_BIN, a suite does not build the tools that only its other tests need.
## test: Run the quick tests: unit tests, short simulations and each shape with real clients; RACE=1 adds the race detector
.PHONY: test
test: build bin/cluster bin/reuse bin/etcdctl bin/etcdutl bin/nats-server
	@failed=0; export TESTS_BIN="$${TESTS_BIN:-$(CURDIR)/bin}"; \
	$(if $(RACE),$(TEST_WITH_RACE),$(TEST_WITHOUT_RACE)) $(addprefix ./,$(QUICK_RACED)) || failed=1; \
	$(if $(ALL),,$(TEST_WITHOUT_RACE) -with=-test.short $(addprefix ./,$(QUICK_SUITES)) || failed=1;) exit $$failed

BASE ?= HEAD

## check: Lint the packages that you have changed, and run the quick tests that they affect; BASE=main compares with that commit
.PHONY: check
check: build bin/cluster bin/etcdctl bin/etcdutl bin/nats-server bin/golangci-lint
	@tools/scripts/check.sh '$(BASE)' '$(QUICK_RACED)' '$(QUICK_SUITES)' '$(SEPARATE_SUITES)' $(CACHEABLE_TEST_FLAGS)

# `make test test-all` also runs each test once.
## test-all: Run all tests of all modules: the quick ones with the race detector, and then the others
.PHONY: test-all
test-all:
	@$(MAKE) --no-print-directory --keep-going --jobs=1 RACE=1 ALL=1 $(filter-out $(MAKECMDGOALS),test) test-race test-suites

## test-race: Run the tests that have Holdfast's code in their own process, with the race detector
.PHONY: test-race
test-race: test-programs
	@$(TEST_WITH_RACE) $(addprefix ./,$(filter-out $(if $(ALL),$(QUICK_RACED)),$(RACED)))

## test-suites: Run the suites that start real processes, and the single-threaded simulations
.PHONY: test-suites
test-suites: test-programs
	@$(TEST_WITHOUT_RACE) $(addprefix ./,$(SUITES))

## ci: Run every check that a change must pass, except those that have passed on this machine with the same inputs
.PHONY: ci
ci:
	@tools/scripts/ci.sh

## ci-full: Run all steps of ci again, and add the tests that only a release must pass
.PHONY: ci-full
ci-full:
	@cache=$$(mktemp -d); trap 'rm -rf "$$cache"' EXIT; \
	REUSE=off TESTS_FULL=1 GOLANGCI_LINT_CACHE="$$cache" tools/scripts/ci.sh

include $(addprefix tools/make/,tools.mk packages.mk containers.mk long.mk checks.mk bench.mk external.mk)
