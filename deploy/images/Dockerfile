# Every image of docker-compose.yml. The build context is the root of the repository:
#
#   docker build -f deploy/images/Dockerfile --target service --build-arg SERVICE=proxy .
#
# The file uses no BuildKit syntax, so that Compose 1.29 with the classic builder can build it.

ARG GO_IMAGE=golang:1.26
ARG BASE_IMAGE=scratch

# `make images` compiles on the host instead and deletes this stage, up to the next empty line.
FROM ${GO_IMAGE} AS build
WORKDIR /out/data
WORKDIR /src
COPY . .
ARG GOPROXY
ENV CGO_ENABLED=0
RUN ["go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", "/out/", \
     "./deploy/holdfast", "./deploy/health", \
     "./consensus-node/cmd/consensus-node", "./proxy/cmd/proxy", \
     "./watch-hub/cmd/watch-hub", "./lease-service/cmd/lease-service"]
# This program is not named after its directory.
RUN ["go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", "/out/enable-auth", "./deploy/enableauth"]

# One static Holdfast program and no shell. /health fetches a URL for health checks.
FROM scratch AS service
COPY --from=build /out/health /health
# The public CAs, for a backup to an https bucket.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# A new named volume mounted here inherits this directory's owner.
COPY --from=build --chown=65532:65532 /out/data /data
WORKDIR /data
USER 65532:65532
ENTRYPOINT ["/service"]
ARG SERVICE=holdfast
COPY --from=build /out/${SERVICE} /service
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="holdfast ${SERVICE}" \
      org.opencontainers.image.description="Holdfast, a distributed key-value store that speaks etcd's v3 API: ${SERVICE}" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"

# Another project's image with /health added, because those images have no HTTP client in common.
FROM ${BASE_IMAGE} AS third-party
COPY --from=build /out/health /health

# HAProxy 2.6 with Debian's security fixes, on a BASE_IMAGE of Debian 12. deploy/haproxy/haproxy.cfg
# explains why it is not a later version.
FROM third-party AS haproxy
RUN apt-get update && apt-get install -y --no-install-recommends haproxy && rm -rf /var/lib/apt/lists/*
