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
test-clients: build bin/reuse bin/etcd bin/nats-server bin/haproxy
	@$(TEST_WITHOUT_RACE) -with=-test.v -with=-clients ./tests/external/clients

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
test-packages: bin/reuse
	@command -v dpkg-deb >/dev/null || $(call skip,dpkg-deb is not installed); \
	$(TEST_WITHOUT_RACE) -with=-packages \
	-prepare 'make -s bin/modsum dist PLATFORMS=linux/$$(go env GOARCH); GOWORK=off go -C deploy mod download' \
	./tests/external/packages

# Building Jaeger takes too long on a fresh machine, so only test-compose checks traces.
## compose-ci: Run test-compose without Jaeger
.PHONY: compose-ci
compose-ci: bin/reuse
	@docker version >/dev/null 2>&1 || $(call skip,Docker is not available); \
	$(REUSING_TEST) -with=-test.v -with=-test.skip='Balancers|Update' -with=-compose -with=-jaeger=false \
	-prepare 'make -s images bin/certs bin/docker-compose; $(THIRD_PARTY_IMAGES) nats haproxy' ./tests/external/compose
