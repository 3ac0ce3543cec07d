# How Holdfast is built, run and checked. `make help` lists the targets.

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
SIMULATION_FLAGS := -tags=simulation,invariants -ldflags=-checklinkname=0
# `make lint` runs go vet. Many tests wait for timers, so it takes three packages to keep two CPUs busy. More
# would starve the servers, whose timeouts are real.
CACHEABLE_TEST_FLAGS := -p 3 -timeout 30m -vet=off $(SIMULATION_FLAGS)
GO_TEST_FLAGS := -shuffle=on $(CACHEABLE_TEST_FLAGS)
# The tests of `make ci` keep their data in memory, so that their results do not depend on the speed of the disk. Each
# run has a new TMPDIR, so Go does not reuse cached results.
GO_TEST = '$(CURDIR)/tools/scripts/in-memory.sh' $(if $(TEST_REPORTS),$(RECORDED_TEST),go test)
# `make ci` sets TEST_REPORTS to a directory, in which each target records the output of `go test -json`.
RECORDED_TEST = '$(CURDIR)/bin/gotestsum' --format pkgname --format-hide-empty-pkg --hide-summary skipped --jsonfile '$(TEST_REPORTS)/$@.json' --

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
.PHONY: bin/holdfast bin/proxy bin/consensus-node bin/watch-hub bin/lease-service bin/cluster bin/health bin/certs bin/enable-auth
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
bin/enable-auth:
	@go build -ldflags '$(LDFLAGS)' -o $(OUT)/$(@F) ./deploy/enableauth
bin/cluster:
	@go build -o $(OUT)/$(@F) ./deploy/cluster
bin/certs:
	@go build -o $(OUT)/$(@F) ./deploy/certs

# Each tool has its own module outside go.work, so that its dependencies do not affect Holdfast's. It is built once
# for all checkouts, and again when its go.mod or go.sum changes.
define tool # name of the program, directory in tools/, package, and "test" for the package's test binary
$(OUT)/$(1): tools/$(2)/go.mod tools/$(2)/go.sum
	@GOWORK=off tools/scripts/cached.sh $$@ "$$$$(tools/scripts/hash.sh $$^)" sh -c 'go $(or $(4),build) -C tools/$(2) -mod=readonly -o "$$$$0" $(3)'
endef
$(eval $(call tool,etcdctl,peers/etcdctl,go.etcd.io/etcd/etcdctl/v3))
$(eval $(call tool,etcdutl,peers/etcdutl,go.etcd.io/etcd/etcdutl/v3))
$(eval $(call tool,etcd,peers/etcd,go.etcd.io/etcd/server/v3))
$(eval $(call tool,etcd-3.5,peers/etcd-3.5,go.etcd.io/etcd/server/v3))
$(eval $(call tool,etcd-3.6,peers/etcd-3.6,go.etcd.io/etcd/server/v3))
$(eval $(call tool,etcd-benchmark,peers/etcd-benchmark,go.etcd.io/etcd/v3/tools/benchmark))
$(eval $(call tool,nats-server,peers/nats-server,github.com/nats-io/nats-server/v2))
$(eval $(call tool,jaeger,peers/jaeger,github.com/jaegertracing/jaeger/cmd/jaeger))
$(eval $(call tool,golangci-lint,build/golangci-lint,github.com/golangci/golangci-lint/v2/cmd/golangci-lint))
$(eval $(call tool,deadcode,build/deadcode,golang.org/x/tools/cmd/deadcode))
$(eval $(call tool,gotestsum,build/gotestsum,gotest.tools/gotestsum))
$(eval $(call tool,apidiff,build/apidiff,golang.org/x/exp/cmd/apidiff))
$(eval $(call tool,nfpm,build/nfpm,github.com/goreleaser/nfpm/v2/cmd/nfpm))
# Compose compiles faster without inlining and debug information. It shares the standard library with other builds.
COMPOSE_VERSION := $(shell awk '$$1 == "github.com/docker/compose/v5" {print $$2}' tools/peers/compose/go.mod 2>/dev/null)
$(eval $(call tool,docker-compose,peers/compose,-gcflags="all=-l -dwarf=false" -gcflags=std= \
	-ldflags="-s -w -X=github.com/docker/compose/v5/internal.Version=$(COMPOSE_VERSION)" github.com/docker/compose/v5/cmd))
$(eval $(call tool,modsum,build/modsum,.))
$(OUT)/modsum: tools/build/modsum/main.go
$(eval $(call tool,buf,build/buf,github.com/bufbuild/buf/cmd/buf))
$(eval $(call tool,protoc-gen-go,build/protoc-gen,google.golang.org/protobuf/cmd/protoc-gen-go))
$(eval $(call tool,protoc-gen-go-grpc,build/protoc-gen,google.golang.org/grpc/cmd/protoc-gen-go-grpc))
$(eval $(call tool,protoc-gen-go-vtproto,build/protoc-gen,github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto))
# The Kubernetes programs share one compilation, which is much faster without inlining and debug information.
# kubeadm and a chart's kubeVersion need their version.
KUBERNETES_VERSION := $(shell awk '$$1 == "k8s.io/kubernetes" {print $$2}' tools/peers/kubernetes/go.mod 2>/dev/null)
KUBERNETES_FLAGS := -gcflags="all=-l -dwarf=false" -ldflags="-s -w $(addprefix -X=k8s.io/component-base/version.,\
	gitVersion=$(KUBERNETES_VERSION) gitMajor=1 gitMinor=$(word 2,$(subst ., ,$(KUBERNETES_VERSION))))"
KUBERNETES_COMMANDS := kube-apiserver kube-controller-manager kube-scheduler kubeadm kubelet kubectl kube-proxy
$(foreach p,$(addprefix k8s.io/kubernetes/cmd/,$(KUBERNETES_COMMANDS)) helm.sh/helm/v4/cmd/helm ./coredns ./conformance \
	k8s.io/kubernetes/test/images/agnhost k8s.io/sample-apiserver github.com/onsi/ginkgo/v2/ginkgo ./pause,\
	$(eval $(call tool,$(notdir $(p)),peers/kubernetes,$(KUBERNETES_FLAGS) $(p))))
$(foreach p,coredns conformance pause,$(eval $(OUT)/$(p): tools/peers/kubernetes/$(p)/main.go))
$(eval $(call tool,storage.test,peers/kubernetes,-c -vet=off $(KUBERNETES_FLAGS) k8s.io/apiserver/pkg/storage/etcd3,test))
$(OUT)/storage.test: tools/peers/kubernetes/etcd-server/embed/embed.go
$(foreach p,common e2e,$(eval $(call tool,$(p).test,peers/etcd-tests,-c -vet=off -tags=e2e go.etcd.io/etcd/tests/v3/$(p),test)))
$(eval $(call tool,traffic.test,peers/etcd-tests,-c -vet=off ./traffic,test))
$(OUT)/traffic.test: $(wildcard tools/peers/etcd-tests/traffic/*.go)
GEN_TOOLS := bin/buf bin/protoc-gen-go bin/protoc-gen-go-grpc bin/protoc-gen-go-vtproto

bin/haproxy bin/nginx:
	@tools/scripts/debian-program.sh $@ || $(call skip,$(@F) is not available)

$(RELEASED):
	@tools/scripts/cached.sh $@ "$(LATEST_RELEASE) $$(git hash-object tools/scripts/released.sh)" tools/scripts/released.sh $(LATEST_RELEASE)

$(RELEASED_SOURCE): bin/source-%:
	@git cat-file -e '$*^{commit}' || { echo "released commit $* is not in this clone: run 'git fetch --unshallow'" >&2; exit 1; }
	@tools/scripts/cached.sh $@ $* bash -o pipefail -c 'mkdir "$$0" && git archive $* | tar -x -C "$$0"'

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

# ---- Containers ---------------------------------------------------------------------------------

OURS := holdfast proxy consensus-node watch-hub lease-service
# The images that `make images` builds and a release publishes.
IMAGES := $(OURS) enable-auth etcd

.PHONY: image-names
image-names:
	@echo $(IMAGES)

## images: Build Linux container images of the programs, and the one that replaces etcd's
.PHONY: images
images:
	@VERSION='$(VERSION)' deploy/images/ours.sh $(IMAGES)

## images-offline: Build images of NATS, Jaeger, HAProxy, nginx and Prometheus without a registry
.PHONY: images-offline
images-offline:
	@deploy/images/offline.sh

## compose-update: Rebuild and replace the containers of a running Compose system, one at a time
.PHONY: compose-update
compose-update:
	@deploy/compose/update.sh

# The base images of third-party services in the container tests: offline needs Debian 12's
# HAProxy package, and official needs a registry.
BASE_IMAGES ?= $(if $(shell LC_ALL=C apt-cache policy haproxy 2>/dev/null | grep 'Candidate: 2\.6\.'),offline,official)
THIRD_PARTY_IMAGES = deploy/images/$(BASE_IMAGES).sh $(if $(filter offline,$(BASE_IMAGES)),--missing)
# The tests have their own tag, so that they do not replace the images of a running system.
test-compose compose-ci test-balancers test-compose-update test-chart: export HOLDFAST_TAG := test

## manifests: Regenerate deploy/kubernetes from the Helm chart
.PHONY: manifests
manifests:
	cd tests/external/manifests && GOWORK=off go test -count=1 -run TestGeneratedFiles . -rewrite

# ---- Tests ----------------------------------------------------------------------------------------

.PHONY: test-programs
test-programs: build bin/cluster bin/certs $(TEST_TOOLS)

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
GO_TEST_RACE = CGO_ENABLED=1 GORACE="$(RACE_OPTIONS) $${GORACE:-}" $(GO_TEST) -race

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
test: build bin/cluster bin/etcdctl bin/etcdutl bin/nats-server
	@failed=0; export TESTS_BIN="$${TESTS_BIN:-$(CURDIR)/bin}"; \
	$(if $(RACE),$(GO_TEST_RACE),$(GO_TEST)) $(GO_TEST_FLAGS) $(addprefix ./,$(QUICK_RACED)) || failed=1; \
	$(if $(ALL),,$(GO_TEST) $(GO_TEST_FLAGS) -short $(addprefix ./,$(QUICK_SUITES)) || failed=1;) exit $$failed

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
	@$(GO_TEST_RACE) $(GO_TEST_FLAGS) $(addprefix ./,$(filter-out $(if $(ALL),$(QUICK_RACED)),$(RACED)))

## test-suites: Run the suites that start real processes, and the single-threaded simulations
.PHONY: test-suites
test-suites: test-programs
	@$(GO_TEST) $(GO_TEST_FLAGS) $(addprefix ./,$(SUITES))

# ---- Long tests -----------------------------------------------------------------------------------

DURATION ?= 10m
FUZZ_DURATION ?= 1m
# $(call test_files,PATTERN) lists the test files that match, and $(call directories,FILES) their packages.
test_files = $(shell grep -rlE --include='*_test.go' '$(1)' $(MODULES))
directories = $(sort $(patsubst %/,%,$(dir $(1))))
# The test files that take a seed. tests/repo/deps checks that a scheduled target gives each of them new ones.
SEEDED := testutil\.(Seed|Simulate)\(|framework\.Seed\(
# The packages that take -duration, and then use new seeds.
DURATION_FLAG := = flag\.Duration\("duration"
RANDOMIZED ?= $(call directories,$(call test_files,$(DURATION_FLAG)))

# $(call rounds,VARIABLE) counts up to the variable's value. Without a round, a target would pass and test nothing.
rounds = $(or $(shell seq '$($(1))' 2>/dev/null),$(error $(1) must be a positive number, not "$($(1))"))

## test-long: Run test-properties, test-random, test-faults, test-fuzz and test-power-loss
.PHONY: test-long
test-long:
	@$(MAKE) --no-print-directory --keep-going --jobs=1 test-properties test-random test-faults test-fuzz test-power-loss

PROPERTY_ROUNDS ?= 10
# The other packages with seeded tests. The workflow gives a new seed to those that have their own target.
PROPERTIES ?= $(filter-out $(RANDOMIZED) $(SEPARATE_SUITES),$(call directories,$(call test_files,$(SEEDED))))
# Most tests of a suite take no seed, so $(call seeded_tests,SUITE) matches only those in its seeded files.
seeded_tests = ^($(shell sed -nE 's/^func (Test[A-Za-z0-9_]+).*/\1/p' $(filter $(1)/%,$(call test_files,$(SEEDED))) | paste -sd'|' -))$$

## test-properties: Run the property tests with PROPERTY_ROUNDS (10) new seeds, with the race detector
.PHONY: test-properties
test-properties: test-programs
	@failed=0; for round in $(call rounds,PROPERTY_ROUNDS); do seed=$$(od -An -N4 -tu4 /dev/urandom | tr -d ' '); \
	echo "round $$round: HOLDFAST_SEED=$$seed"; export HOLDFAST_SEED=$$seed; \
	$(if $(filter-out $(SUITES),$(PROPERTIES)),\
	$(GO_TEST_RACE) -count=1 $(GO_TEST_FLAGS) $(addprefix ./,$(filter-out $(SUITES),$(PROPERTIES))) || failed=1;) \
	$(foreach p,$(filter $(SUITES),$(PROPERTIES)),\
	$(GO_TEST) -count=1 $(GO_TEST_FLAGS) ./$(p) -run '$(call seeded_tests,$(p))' || failed=1;) done; exit $$failed

# A server that a test kills has no exit code to report a race with, so the reports go to files.
## test-random: Run the randomized tests with new seeds for DURATION (10m) each, on servers with the race detector
.PHONY: test-random
test-random: test-programs
	$(MAKE) --no-print-directory build OUT=bin/race CGO_ENABLED=1 GOFLAGS='$(GOFLAGS) -race'
	cd bin/race && rm -f report.* && ln -sf ../etcd ../etcdctl ../etcdutl ../nats-server .
	@failed=0; export TESTS_BIN='$(CURDIR)/bin/race' GORACE='atexit_sleep_ms=0 log_path="$(CURDIR)/bin/race/report"'; \
	$(foreach p,$(RANDOMIZED),$(if $(filter $(p),$(SUITES)),go test,CGO_ENABLED=1 go test -race) \
	-count=1 -parallel 1 -timeout 0 ./$(p) -duration $(DURATION) || failed=1;) \
	if cat bin/race/report.* 2>/dev/null; then failed=1; fi; exit $$failed

# A cluster of five voters with TLS can need most of a CPU.
CLUSTERS ?= $(shell echo $$((($$(getconf _NPROCESSORS_ONLN) + 1) / 2)))
ROUNDS ?= 1

# Each round has new clusters and seeds, which keeps the histories short. These servers have no race detector,
# which leaves CPU time for only one cluster of each shape, as in test-random.
## test-faults: Play generated faults on CLUSTERS (half the CPUs) clusters of each shape at once, ROUNDS (1) times for DURATION
.PHONY: test-faults
test-faults: test-programs
	@failed=0; for round in $(call rounds,ROUNDS); do go test -count=1 -v -vet=off -timeout 0 ./tests/faults/robustness \
	-run TestAvailability -clusters $(CLUSTERS) -duration $(DURATION) || failed=1; done; exit $$failed

## test-sim: Play generated faults on clusters in simulated time for DURATION (10m), with new seeds or from SEED on
.PHONY: test-sim
test-sim: test-programs
	$(GO_TEST) -count=1 -v -vet=off -timeout 0 $(SIMULATION_FLAGS) ./tests/faults/robustness \
	-run TestSimulatedAvailability -clusters $(CLUSTERS) -duration $(DURATION) $(if $(SEED),-seed $(SEED))

## test-majority: Play every hung disk together with every link fault, in simulated time
.PHONY: test-majority
test-majority: test-programs
	@failed=0; for voters in 3 5; do $(GO_TEST) -count=1 -vet=off -timeout 0 $(SIMULATION_FLAGS) ./tests/faults/robustness \
	-run TestSimulatedAvailability -clusters 1 -config plain,voters=$$voters \
	-only 'hung:leader+*:*:*,hung:follower+*:*:*' || failed=1; done; exit $$failed

## test-fuzz: Run each fuzz target for FUZZ_DURATION (1m)
.PHONY: test-fuzz
test-fuzz:
	@grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]+' $(MODULES) | while IFS=': ' read -r file _ name; do \
	echo "$$name in $$file"; go test -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZ_DURATION) "./$${file%/*}"; done

## test-model: Check the rules of commits and reads exhaustively in a small model; needs Spin and gcc
.PHONY: test-model
test-model:
	@$(call need,command -v spin,spin) $(call need,command -v gcc,gcc) $(needed)
	@tests/faults/model/check.sh

POWER_LOSS_ROUNDS ?= 20

## test-power-loss: Cut the power of a loop-mounted volume under three members; needs Linux, root and mkfs.ext4
.PHONY: test-power-loss
test-power-loss: test-programs
	go test -count=1 -v -timeout 0 ./tests/faults/robustness -run PowerLoss -power-loss-rounds $(POWER_LOSS_ROUNDS) -seed "$${HOLDFAST_SEED:-$$(date +%s)}"

# ---- Checks and generated code --------------------------------------------------------------------

## lint: Run golangci-lint, gofmt, go vet and buf lint
.PHONY: lint
lint: bin/golangci-lint bin/buf modules dead-code line-length
	cd proto && ../bin/buf lint
	@unformatted=$$(gofmt -l $(PACKAGED)); test -z "$$unformatted" || { echo "not gofmt-ed: $$unformatted" >&2; exit 1; }
	go vet $(PATTERNS)
	bin/golangci-lint run $(PATTERNS)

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
manifests-check: build bin/certs bin/enable-auth
	cd tests/external/manifests && GOWORK=off $(GO_TEST) -count=1 -timeout 30m ./...

## ci: Run every check that a change must pass
.PHONY: ci
ci:
	@tools/scripts/ci.sh

## tidy: Tidy every go.mod and align dependency versions
.PHONY: tidy
tidy:
	for m in $(MODULES); do (cd $$m && GOWORK=off go mod tidy); done
	go work sync
	for m in $(MODULES); do (cd $$m && GOWORK=off go mod tidy); done
	@$(MAKE) --no-print-directory versions


# ---- Benchmarks -----------------------------------------------------------------------------------

## bench: Benchmark against etcd; ROW=put-1000 runs one workload, BENCH_FLAGS='-runs=5' adds flags
.PHONY: bench
bench: build bin/cluster bin/nats-server bin/etcd bin/haproxy $(RELEASED) $(if $(findstring shipped,$(ROW)),bin/jaeger)
	cd tests && go run ./bench -row='$(ROW)' $(BENCH_FLAGS)

## figures: Measure the figures of docs/performance.md and the README, and write their tables; ONLY=calls,idle repeats parts
.PHONY: figures
figures: build bin/cluster bin/nats-server bin/etcd bin/haproxy bin/jaeger bin/recording.jsonl
	go build -o bin/bench ./tests/bench
	go run ./tests/bench/figures -only='$(ONLY)'

## recording: Record a real Kubernetes control plane's writes for the replay rows of bench; RECORD_FLAGS='-seed=2' adds flags
.PHONY: recording
recording: bin/holdfast bin/kube-apiserver bin/kube-controller-manager bin/kube-scheduler
	GOWORK=off go build -C tests/external/clientgo -mod=readonly -o '$(CURDIR)/bin/record' ./record
	bin/record $(RECORD_FLAGS)
bin/recording.jsonl:
	@$(MAKE) --no-print-directory recording

## bench-large: Hold 30 GB of recorded objects in a quota of 8 GiB, once; needs 40 GB of disk
.PHONY: bench-large
bench-large: build bin/nats-server $(if $(findstring -recording,$(BENCH_FLAGS)),,bin/recording.jsonl)
	cd tests && go run ./bench -row=large-compressed -systems=standalone -runs=1 $(BENCH_FLAGS)

# ---- Tests with other software --------------------------------------------------------------------

## test-compose: Test the system in containers, killing and partitioning each service under load; needs Docker
.PHONY: test-compose
test-compose: images bin/certs bin/docker-compose
	@$(THIRD_PARTY_IMAGES) nats jaeger haproxy
	cd tests && go test -count=1 -v -timeout 20m ./external/compose -compose -skip 'Balancers|Update' $(COMPOSE_TEST_FLAGS)

BALANCERS ?= haproxy nginx

## test-balancers: Compare nginx's responses with etcd's; scale, kill and freeze proxies behind BALANCERS; needs Docker
.PHONY: test-balancers
test-balancers: images test-programs bin/nginx bin/docker-compose
	TESTS_BALANCER=nginx $(GO_TEST) $(GO_TEST_FLAGS) -count=1 -run 'TestBalanced|TestMatrixWithTokens/balanced' \
	./tests/api/differential ./tests/api/e2e ./tests/api/auth
	@$(THIRD_PARTY_IMAGES) nats haproxy nginx
	cd tests && go test -count=1 -v -timeout 1h ./external/compose -compose -jaeger=false -run Balancers -balancers '$(BALANCERS)'

## test-compose-update: Test compose-update under clients, with both Compose files; needs Docker
.PHONY: test-compose-update
test-compose-update: images bin/certs bin/docker-compose $(RELEASED)
	@$(THIRD_PARTY_IMAGES) nats haproxy
	cd tests && go test -count=1 -v -timeout 40m ./external/compose -compose -jaeger=false -run Update \
	$(COMPOSE_TEST_FLAGS)

## test-dockerfile: Test `docker compose up --build` in a fresh copy, on base images made locally; needs root and debootstrap
.PHONY: test-dockerfile
test-dockerfile: bin/docker-compose
	@deploy/images/builder.sh
	@HOLDFAST_TAG=test deploy/images/offline.sh --missing nats
	cd tests && go test -count=1 -v -timeout 40m -tags dockerfile -run TestBuildFromSource ./external/compose -compose

# What tests/external/clientgo/internal/realnode needs.
NODE_PROGRAMS := node-installed $(addprefix bin/,$(KUBERNETES_COMMANDS) coredns pause etcd etcdctl etcdutl)
.PHONY: node-installed
node-installed:
	@PATH=$$PATH:/usr/sbin; $(call need,command -v containerd,containerd) $(call need,command -v iptables,iptables) \
	$(call need,command -v ip,iproute2) $(call need,test -x /usr/lib/cni/ptp,containernetworking-plugins) $(needed)

## test-chart: Install and operate the Helm chart on a real Kubernetes node; needs Docker and root; STEPS=split/upgrade selects
.PHONY: test-chart
test-chart: $(NODE_PROGRAMS) images bin/certs bin/helm bin/golangci-lint $(RELEASED_SOURCE)
	@$(THIRD_PARTY_IMAGES) nats haproxy
	cd tests/external/clientgo && export GOWORK=off && go vet ./... && ../../../bin/golangci-lint run ./... && \
	go test -count=1 -v -vet=off -parallel 2 -timeout 60m ./chart -run 'TestChart/$(STEPS)'

test-kubeadm test-conformance: export HOLDFAST_TAG := test
KUBEADM_TEST = image=$$(VERSION='$(VERSION)' deploy/images/ours.sh etcd); \
	GOWORK=off go test -C tests/external/clientgo -count=1 -v -vet=off -timeout 90m ./kubeadm -image "$$image"

## test-kubeadm: Run the commands of docs/kubeadm.md on real nodes; needs Docker and root; STEPS=three/move selects
.PHONY: test-kubeadm
test-kubeadm: $(NODE_PROGRAMS)
	$(KUBEADM_TEST) -run 'TestKubeadm/$(STEPS)'

## test-conformance: Run Kubernetes' conformance tests of sig-api-machinery; needs Docker and root; FOCUS=Watchers selects
.PHONY: test-conformance
test-conformance: $(NODE_PROGRAMS) bin/conformance bin/ginkgo bin/agnhost bin/sample-apiserver
	$(KUBEADM_TEST) -run TestConformance -focus '$(FOCUS)'

## test-old-etcd: Test history, diff, undo and the way back on etcd 3.5 to 3.7; OLD_ETCD (the etcd in PATH) adds one such as Debian's 3.4
.PHONY: test-old-etcd
OLD_ETCD ?= $(shell command -v etcd)
test-old-etcd: build bin/etcd bin/etcd-3.5 bin/etcd-3.6 bin/etcdctl bin/etcdutl bin/nats-server
	@$(call need,test -x '$(OLD_ETCD)',etcd-server) $(needed)
	cd tests && go test -count=1 -v -timeout 10m ./data/undo -run TestOtherVersionsOfEtcd \
		-etcd '$(abspath $(OLD_ETCD)),$(CURDIR)/bin/etcd-3.5,$(CURDIR)/bin/etcd-3.6,$(CURDIR)/bin/etcd'
	cd tests && go test -count=1 -v ./data/migrate -run TestStandbyCopiesTheAuthOfEtcd -etcd '$(abspath $(OLD_ETCD))'
	cd tests && go test -count=1 -v ./data/snapshot -run TestBackToEachEtcd -etcd '$(CURDIR)/bin/etcd-3.5,$(CURDIR)/bin/etcd-3.6'

## test-drop-in: Run set-ups that were written for etcd's image on Holdfast's, and on real etcd; needs Docker
.PHONY: test-drop-in
test-drop-in: export HOLDFAST_TAG := $(or $(HOLDFAST_TAG),test)
test-drop-in: $(RELEASED)
	@deploy/images/drop-in-controls.sh $<
	@VERSION='$(VERSION)' deploy/images/ours.sh etcd
	cd tests && go test -count=1 -v -vet=off -timeout 30m ./external/dropin -image "holdfast/etcd:$$HOLDFAST_TAG" \
	-control "holdfast/etcd-control:$$HOLDFAST_TAG" -earlier "holdfast/etcd-earlier:$$HOLDFAST_TAG"

## test-clients: Run programs in Python and Java on etcd and Holdfast; needs Debian's client libraries
.PHONY: test-clients
test-clients: build bin/etcd bin/nats-server bin/haproxy
	$(GO_TEST) -count=1 -v -vet=off -timeout 10m ./tests/external/clients -clients

## test-s3: Test backup, retention, takeover and restore on Ceph's S3 gateway; needs Docker, root and debootstrap
.PHONY: test-s3
test-s3: bin/holdfast
	@deploy/images/debian.sh ceph ceph-mon ceph-osd radosgw
	TESTS_BIN='$(CURDIR)/bin' go test -count=1 -v -vet=off -timeout 15m -tags ceph ./tests/data/backup -run TestCeph -ceph holdfast-offline/ceph

## test-systemd: Install, restart and upgrade the packages under systemd, and replace Debian's etcd; needs Docker, root and debootstrap
.PHONY: test-systemd
test-systemd: $(RELEASED).deb
	@$(MAKE) --no-print-directory dist VERSION= PLATFORMS="linux/$$(go env GOARCH)"
	@deploy/images/debian.sh systemd systemd dbus etcd-server etcd-client
	go test -count=1 -v -vet=off -timeout 30m -tags systemd ./tests/external/systemd -image holdfast-offline/systemd -earlier '$(CURDIR)/$<'
$(RELEASED).deb: $(RELEASED_SOURCE)
	@tools/scripts/cached.sh $@ "$$(git hash-object tools/scripts/released-deb.sh)" tools/scripts/released-deb.sh $<

## test-patroni: Test a PostgreSQL failover with Patroni on the JSON gateway; needs both
.PHONY: test-patroni patroni-installed
patroni-installed:
	@$(call need,command -v patroni,patroni python3-etcd) $(call need,ls /usr/lib/postgresql/*/bin/initdb,postgresql) $(needed)
test-patroni: patroni-installed build bin/cluster bin/etcdctl bin/nats-server
	cd tests && go test -count=1 -v -timeout 10m ./external/patroni -patroni

## test-kubernetes: Test client-go's informers on a real kube-apiserver through kills, an upgrade, a migration and a restore
.PHONY: test-kubernetes
test-kubernetes: build bin/etcd bin/nats-server bin/kube-apiserver $(RELEASED)
	GOWORK=off go build -C tests/external/clientgo -mod=readonly -o '$(CURDIR)/bin/informer' ./informer
	cd tests && go test -count=1 -v -timeout 20m ./external/kubernetes -kubernetes

SERVER ?= holdfast
UPSTREAM_SUITES = $(or $(SUITE),common e2e robustness storage)
.PHONY: bin/robustness.test
bin/robustness.test: bin/traffic.test
	@go test -c -vet=off -o $@ ./tests/external/upstream/kills

## test-upstream: Run etcd's and Kubernetes' own tests; needs Linux and root; SERVER=etcd is the control; SUITE=e2e RUN=Watch selects
.PHONY: test-upstream
test-upstream: build bin/etcd bin/etcdctl bin/etcdutl bin/nats-server bin/golangci-lint $(UPSTREAM_SUITES:%=bin/%.test)
	@$(call need,command -v unshare,util-linux) $(call need,command -v ip,iproute2) $(call need,command -v curl,curl) $(needed)
	@GOWORK=off go -C tools/peers/etcd-tests mod download go.etcd.io/etcd/tests/v3
	@for m in etcd-tests kubernetes/etcd-server; do (cd tools/peers/$$m && GOWORK=off '$(CURDIR)/bin/golangci-lint' run ./...); done
	@tools/scripts/in-memory.sh go run ./tests/external/upstream -server '$(SERVER)' -run '$(value RUN)' $(UPSTREAM_FLAGS) \
	-etcd-tests "$$(GOWORK=off go list -C tools/peers/etcd-tests -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)" $(UPSTREAM_SUITES)

## test-console: Test the web console; needs Chromium and TypeScript; SCREENSHOTS=DIR saves pictures
.PHONY: test-console browser-installed
browser-installed:
	@$(call need,command -v chromium,chromium fonts-dejavu-core) $(call need,command -v tsc,node-typescript) $(needed)
test-console: browser-installed build bin/nats-server
	tsc --allowJs --checkJs --strict --noEmit --target es2022 --moduleResolution node --lib es2022,dom,dom.iterable proxy/internal/web/console/static/main.js
	cd tests && go test -count=1 -timeout 10m -tags browser ./operate/console -screenshots='$(if $(SCREENSHOTS),$(abspath $(SCREENSHOTS)))'

# The smoke test itself is not emulated. It starts the arm64 programs through scripts.
# One storage test checks the effect of madvise hints, which do not reach the kernel under qemu-user.
## test-arm64: Run the storage tests and a smoke test of both shapes for linux/arm64 under qemu-user
.PHONY: test-arm64
test-arm64: bin/qemu-aarch64 bin/etcdctl bin/nats-server
	GOARCH=arm64 $(MAKE) --no-print-directory build OUT=bin/arm64/programs
	GOARCH=arm64 go test -exec '$(CURDIR)/tools/scripts/qemu-arm64.sh' $(GO_TEST_FLAGS) -skip '^TestPagesAreReadTogether' \
	$(addprefix ./consensus-node/internal/,storage/... raft/wal state/mvcc state/packed)
	@cd bin/arm64 && ln -sf ../etcdctl ../nats-server . && for p in $(OURS); do \
	printf '#!/bin/sh\nexec "%s" "%s" "$$@"\n' '$(CURDIR)/bin/qemu-aarch64' "$$PWD/programs/$$p" >$$p; chmod +x $$p; done
	TESTS_BIN='$(CURDIR)/bin/arm64' go test -count=1 -vet=off -parallel 1 -short ./tests/api/tls
# Installing Debian's package would register the emulator for the whole machine, so it is only unpacked.
bin/qemu-aarch64:
	@mkdir -p bin; if found=$$(command -v qemu-aarch64 || command -v qemu-aarch64-static); then ln -s "$$found" $@; exit; fi; \
	command -v apt-get >/dev/null || { echo 'qemu-aarch64 is not installed: install qemu-user' >&2; exit 1; }; \
	work=$$(mktemp -d); trap 'rm -rf "$$work"' EXIT; cd "$$work"; apt-get download -qq -o APT::Sandbox::User=root qemu-user-static; \
	dpkg-deb -x ./*.deb .; cp usr/bin/qemu-aarch64-static '$(CURDIR)/$@'

## test-packages: Test the packages for this Linux host, make install, and a release in a temporary clone; needs dpkg-deb
.PHONY: test-packages
test-packages:
	@command -v dpkg-deb >/dev/null || $(call skip,dpkg-deb is not installed); \
	$(MAKE) --no-print-directory bin/modsum dist PLATFORMS="linux/$$(go env GOARCH)"; \
	GOWORK=off go -C deploy mod download; \
	cd tests && $(GO_TEST) -count=1 -vet=off -timeout 30m ./external/packages -packages

# Building Jaeger takes too long on a fresh machine, so only test-compose checks traces.
## compose-ci: Run test-compose without Jaeger
.PHONY: compose-ci
compose-ci:
	@if ! docker version >/dev/null 2>&1; then $(call skip,Docker is not available); \
	else $(MAKE) --no-print-directory images bin/certs bin/docker-compose && $(THIRD_PARTY_IMAGES) nats haproxy && \
	cd tests && go test -count=1 -v -vet=off -timeout 15m ./external/compose -compose -jaeger=false -skip 'Balancers|Update'; fi
