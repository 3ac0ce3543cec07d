# Every image of docker-compose.yml. The build context is the root of the repository:
#
#   docker build -f deploy/images/Dockerfile --target service --build-arg SERVICE=proxy .
#
# The file uses no BuildKit syntax, so that Compose 1.29 with the classic builder can build it.

ARG GO_IMAGE=docker.io/library/golang:1.27
ARG BASE_IMAGE=scratch

# `make images` compiles on the host instead, and deletes the stages before "service".
FROM ${GO_IMAGE} AS modules
ENV CGO_ENABLED=0 GOWORK=off GOFLAGS="-buildvcs=false -trimpath -ldflags=-s -gcflags=all=-dwarf=false -modfile=/src/image.mod"
WORKDIR /src/deploy
COPY proto/go.mod /src/proto/
COPY services/go.mod /src/services/
COPY consensus-node/go.mod /src/consensus-node/
COPY watch-hub/go.mod /src/watch-hub/
COPY lease-service/go.mod /src/lease-service/
COPY proxy/go.mod /src/proxy/
COPY cli/go.mod /src/cli/
COPY deploy/go.mod deploy/go.sum /src/deploy/
# In a release, go.mod requires the published modules. Its copy always uses the directories beside it.
RUN cp go.mod /src/image.mod && cp go.sum /src/image.sum && \
    for module in proto services consensus-node watch-hub lease-service proxy cli; do \
    go mod edit -replace github.com/holdfastdb/holdfast/$module=/src/$module || exit; done
ARG GOPROXY
RUN go mod download

# Lists the packages that the programs import from other projects. An edit rarely changes that list.
FROM modules AS imports
COPY . /src
RUN go list -deps ./holdfast ./health >/all && grep -v -e /holdfastdb/ -e ^vendor/ /all | sort >/imports
# An edit of the other projects' configuration must not invalidate the compiled programs.
RUN rm -r grafana haproxy jaeger nats nginx prometheus

# Each step leaves its packages in Go's build cache, so an edit repeats only the steps from its module on.
FROM modules AS build
COPY --from=imports /imports /
RUN xargs go build </imports
COPY proto /src/proto
RUN go build github.com/holdfastdb/holdfast/proto/...
COPY services /src/services
COPY consensus-node /src/consensus-node
RUN go build -o /out/ ../consensus-node/cmd/consensus-node
COPY watch-hub /src/watch-hub
COPY lease-service /src/lease-service
RUN go build -o /out/ ../watch-hub/cmd/watch-hub ../lease-service/cmd/lease-service
COPY --from=imports /src /src
RUN go build -o /out/ ../proxy/cmd/proxy ./holdfast ./health && mkdir -p -m 700 /out/layout/data /out/layout/secret
RUN mkdir /out/doc && install -m 644 /src/LICENSE /out/doc/ && \
    packaging/licenses.sh ./holdfast ./health >/out/doc/THIRD_PARTY_LICENSES

# One static Holdfast program and no shell. /health fetches a URL for health checks.
FROM scratch AS service
COPY --from=build /out/health /health
# The public CAs, for a backup to an https bucket.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/doc /usr/share/doc/holdfast
# A new named volume mounted at /data or /secret inherits that directory's owner and mode.
COPY --from=build --chown=65532:65532 /out/layout /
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
LABEL holdfast.configuration=included

# Each stage below is the image holdfast/STAGE. Its configuration is copied and not mounted, so that the
# service's user can read it whatever the host's umask and SELinux policy. deploy/compose/update.sh
# repeats a stage's COPY on an existing image.
FROM third-party AS nats
COPY --chown=65532:65532 deploy/nats /etc/nats

FROM third-party AS jaeger
COPY --chown=10001:10001 deploy/jaeger /etc/jaeger

FROM third-party AS prometheus
COPY --chown=65534:65534 deploy/prometheus /etc/prometheus

FROM third-party AS grafana
COPY --chown=472:0 deploy/grafana /etc/grafana

FROM third-party AS nginx
COPY --chown=99:99 deploy/nginx/nginx.conf /etc/nginx/nginx.conf

FROM third-party AS haproxy-current
COPY --chown=99:99 deploy/haproxy/haproxy.cfg /usr/local/etc/haproxy/haproxy.cfg

# HAProxy with Debian's security fixes, on a BASE_IMAGE of Debian. It comes last, because the classic
# builder also builds the stages before the target.
FROM third-party AS haproxy
RUN apt-get update && apt-get install -y --no-install-recommends haproxy && rm -rf /var/lib/apt/lists/*
COPY --chown=99:99 deploy/haproxy/haproxy.cfg /usr/local/etc/haproxy/haproxy.cfg
