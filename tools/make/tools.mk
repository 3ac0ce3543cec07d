# The tools and released programs that the other targets need.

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
$(eval $(call tool,apidiff,build/apidiff,golang.org/x/exp/cmd/apidiff))
$(eval $(call tool,nfpm,build/nfpm,github.com/goreleaser/nfpm/v2/cmd/nfpm))
# Compose compiles faster without inlining and debug information. It shares the standard library with other builds.
COMPOSE_VERSION := $(shell awk '$$1 == "github.com/docker/compose/v5" {print $$2}' tools/peers/compose/go.mod 2>/dev/null)
$(eval $(call tool,docker-compose,peers/compose,-gcflags="all=-l -dwarf=false" -gcflags=std= \
	-ldflags="-s -w -X=github.com/docker/compose/v5/internal.Version=$(COMPOSE_VERSION)" github.com/docker/compose/v5/cmd))
$(eval $(call tool,helm,peers/helm,-gcflags="all=-l -dwarf=false" -ldflags="-s -w" helm.sh/helm/v4/cmd/helm))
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
$(foreach p,$(addprefix k8s.io/kubernetes/cmd/,$(KUBERNETES_COMMANDS)) ./coredns ./conformance \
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
