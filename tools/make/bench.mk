# ---- Benchmarks -----------------------------------------------------------------------------------

## bench: Benchmark against etcd; ROW=put-1000 runs one workload, BENCH_FLAGS='-runs=5' adds flags
.PHONY: bench
bench: build bin/cluster bin/nats-server bin/etcd bin/etcdctl bin/etcdutl bin/haproxy $(RELEASED) $(if $(findstring shipped,$(ROW)),bin/jaeger) \
	$(if $(findstring kubectl,$(ROW)),bin/kube-apiserver)
	cd tests && go run ./bench -row='$(ROW)' $(BENCH_FLAGS)

## figures: Measure the figures of docs/performance.md and the README, and write their tables; ONLY=calls,idle repeats parts
.PHONY: figures
figures: build bin/cluster bin/nats-server bin/etcd bin/haproxy bin/jaeger bin/recording.jsonl \
	bin/etcdctl bin/etcdutl bin/kube-apiserver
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
