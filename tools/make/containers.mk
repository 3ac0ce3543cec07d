# ---- Containers ---------------------------------------------------------------------------------

OURS := holdfast proxy consensus-node watch-hub lease-service
# The images that `make images` builds and a release publishes.
IMAGES := $(OURS) etcd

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
