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

# A simulation counts as stuck after two hours, which is too short for all faults of the split system. So each size of
# cluster and each role of the hung member is a part of its own. `make -j` runs them side by side.
MAJORITY_PARTS := $(foreach voters,3 5,$(foreach role,leader follower,majority-$(voters)-$(role)))

## test-majority: Play every hung disk together with every link fault, in simulated time
.PHONY: test-majority $(MAJORITY_PARTS)
test-majority: test-programs
	@$(MAKE) --no-print-directory --keep-going $(MAJORITY_PARTS)

$(MAJORITY_PARTS): majority-%:
	$(GO_TEST) -count=1 -vet=off -timeout 0 $(SIMULATION_FLAGS) ./tests/faults/robustness -run TestSimulatedAvailability \
	-clusters 1 -config plain,voters=$(word 1,$(subst -, ,$*)) -only 'hung:$(word 2,$(subst -, ,$*))+*:*:*'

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
