# The split system in containers: three consensus nodes and the stateless services in front of them,
# which scale independently:
#
#   docker compose up --build -d --scale proxy=3 --scale watch-hub=2 --scale lease-service=2
#
# After a change, `make compose-update` replaces the running containers without an outage. The images
# of HAProxy, NATS, Jaeger, Prometheus and Grafana contain their configuration from deploy/.
#
# Clients connect to the load balancer at http://127.0.0.1:2379. Traces are at
# http://127.0.0.1:16686, and HAProxy's status page is at http://127.0.0.1:8404. The console is at
# http://127.0.0.1:2400.
#
# Profiles: observe (Prometheus on 127.0.0.1:9090), grafana (Prometheus, plus Grafana on
# 127.0.0.1:3000), nats-cluster (three NATS servers) and replica (a read replica).
#
# Every holdfast/* image is built here and never pulled. Without access to a registry, run
# `make images images-offline` and leave out --build. This file works with Compose 1.29 and later.

# Only one service builds each image, because Compose 2 can fail when two builds write the same tag.
# The other services depend on that one: Compose 1.29 ignores pull_policy, and would otherwise pull
# the image if they were started alone.
x-build: &build
  context: .
  dockerfile: deploy/images/Dockerfile
  target: service

x-build-args: &build-args
  GO_IMAGE: ${HOLDFAST_GO_IMAGE:-docker.io/library/golang:1.27}

x-service: &service
  pull_policy: never
  restart: unless-stopped
  networks: [holdfast]
  # Read-only root file system, no capabilities and no privilege escalation.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  pids_limit: 512
  mem_limit: 512m
  logging: &logging
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

x-ours: &ours
  <<: *service
  user: "65532:65532"
  # Longer than --drain-delay, --drain-timeout and the remaining shutdown steps combined.
  stop_grace_period: 20s
  healthcheck: &ours-health
    test: ["CMD", "/service", "health"]
    interval: 3s
    timeout: 5s
    retries: 20

# The first container that starts writes the secret with which the services recognize each other.
x-secret: &secret
  HOLDFAST_CLUSTER_SECRET_FILE: /secret/cluster
  HOLDFAST_CREATE_CLUSTER_SECRET: "true"

x-inner-environment: &inner
  <<: *secret
  HOLDFAST_CONSENSUS_ENDPOINTS: http://consensus-1:2380,http://consensus-2:2380,http://consensus-3:2380
  HOLDFAST_OTLP_ENDPOINT: ${HOLDFAST_OTLP_ENDPOINT-jaeger:4317}
  ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:9100
  # Below mem_limit, so that garbage collection intensifies before the process is OOM-killed.
  GOMEMLIMIT: 448MiB

x-consensus: &consensus
  <<: *ours
  image: holdfast/consensus-node:${HOLDFAST_TAG:-dev}
  mem_limit: 1536m
  # Under CPU contention, prioritize the only stateful service.
  cpu_shares: 4096

x-consensus-environment: &consensus-environment
  <<: *secret
  ETCD_DATA_DIR: /data
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: consensus-1=http://consensus-1:2380,consensus-2=http://consensus-2:2380,consensus-3=http://consensus-3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: holdfast-compose
  ETCD_ADVERTISE_CLIENT_URLS: "${HOLDFAST_ADVERTISE_CLIENT_URLS:-http://haproxy:2379}"
  HOLDFAST_LISTEN_ADMIN_URLS: http://0.0.0.0:2381
  # A node whose volume is lost or damaged replaces itself. docs/membership.md explains resizing.
  HOLDFAST_AUTO_MEMBERSHIP: "true"
  HOLDFAST_AUTO_DEFRAG: "true"
  ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:9100
  HOLDFAST_NATS_URL: nats://nats:4222
  HOLDFAST_OTLP_ENDPOINT: ${HOLDFAST_OTLP_ENDPOINT-jaeger:4317}
  GOMEMLIMIT: 1280MiB

# Dependencies that start with a service; the service itself waits for a quorum. There is no
# service_healthy condition, because one broken member would block everything from starting. NATS
# and Jaeger are not dependencies, because results are correct without them.
x-with-consensus: &with-consensus [consensus-1, consensus-2, consensus-3]

x-nats: &nats
  <<: *service
  image: holdfast/nats:${HOLDFAST_TAG:-dev}
  user: "65532:65532"
  entrypoint: ["/nats-server"]
  command: ["--config", "/etc/nats/nats.conf"]
  healthcheck:
    test: ["CMD", "/health", "http://127.0.0.1:8222/healthz"]
    interval: 3s
    timeout: 5s
    retries: 20

services:
  consensus-1:
    <<: *consensus
    build:
      <<: *build
      args: {<<: *build-args, SERVICE: consensus-node}
    environment:
      <<: *consensus-environment
      ETCD_NAME: consensus-1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://consensus-1:2380
    volumes: ["data-1:/data", "secret:/secret"]

  consensus-2:
    <<: *consensus
    environment:
      <<: *consensus-environment
      ETCD_NAME: consensus-2
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://consensus-2:2380
    volumes: ["data-2:/data", "secret:/secret"]
    depends_on: [consensus-1]

  consensus-3:
    <<: *consensus
    environment:
      <<: *consensus-environment
      ETCD_NAME: consensus-3
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://consensus-3:2380
    volumes: ["data-3:/data", "secret:/secret"]
    depends_on: [consensus-1]

  replica-1:
    <<: *consensus
    profiles: [replica]
    cpu_shares: 1024
    environment:
      <<: *consensus-environment
      ETCD_NAME: replica-1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://replica-1:2380
      HOLDFAST_REPLICA: "true"
    volumes: ["replica-1:/data", "secret:/secret"]
    depends_on: *with-consensus

  watch-hub:
    <<: *ours
    image: holdfast/watch-hub:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      args: {<<: *build-args, SERVICE: watch-hub}
    environment:
      <<: *inner
      HOLDFAST_NATS_URL: nats://nats:4222
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    volumes: ["secret:/secret"]
    depends_on: *with-consensus

  lease-service:
    <<: *ours
    image: holdfast/lease-service:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      args: {<<: *build-args, SERVICE: lease-service}
    environment:
      <<: *inner
      HOLDFAST_NATS_URL: nats://nats:4222
      HOLDFAST_OTLP_SAMPLE_RATIO: ${HOLDFAST_OTLP_SAMPLE_RATIO-}
      HOLDFAST_OTLP_SAMPLE_LIMIT: ${HOLDFAST_OTLP_SAMPLE_LIMIT:-auto}
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    volumes: ["secret:/secret"]
    depends_on: *with-consensus

  proxy:
    <<: *ours
    image: holdfast/proxy:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      args: {<<: *build-args, SERVICE: proxy}
    environment:
      <<: *inner
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: "${HOLDFAST_ADVERTISE_CLIENT_URLS:-http://haproxy:2379}"
      ETCD_METRICS: extensive
      HOLDFAST_LISTEN_CONSOLE_URLS: http://0.0.0.0:2400
      HOLDFAST_CONSOLE_WRITES: "true"
      TMPDIR: /data
      HOLDFAST_CONSOLE_JAEGER_URL: "http://127.0.0.1:${HOLDFAST_JAEGER_PORT:-16686}"
      # HAProxy names each client on these ports, which no other container may use.
      HOLDFAST_LISTEN_PROXY_PROTOCOL_URLS: http://0.0.0.0:12379
      HOLDFAST_LISTEN_CONSOLE_PROXY_PROTOCOL_URLS: http://0.0.0.0:12400
      HOLDFAST_PROXY_PROTOCOL_FROM: haproxy
      HOLDFAST_TRUSTED_FORWARDERS: ${HOLDFAST_TRUSTED_FORWARDERS-}
      # HAProxy balances connections, so a client's calls reach a new proxy when it reconnects.
      HOLDFAST_MAX_CONNECTION_AGE: 1m
      HOLDFAST_SPREAD_STREAMS: ${HOLDFAST_SPREAD_STREAMS:-true}
      # HAProxy checks health every second.
      HOLDFAST_DRAIN_DELAY: 3s
      HOLDFAST_DRAIN_TIMEOUT: 5s
      HOLDFAST_TRACE_KEYS: ${HOLDFAST_TRACE_KEYS:-full}
      # Every call has a trace, up to 50 a second. With a ratio there is no limit, unless you set that too.
      HOLDFAST_OTLP_SAMPLE_RATIO: ${HOLDFAST_OTLP_SAMPLE_RATIO-}
      HOLDFAST_OTLP_SAMPLE_LIMIT: ${HOLDFAST_OTLP_SAMPLE_LIMIT:-auto}
    # The variables that affect Holdfast's containers, so that `make compose-update` can keep them.
    labels:
      HOLDFAST_ADVERTISE_CLIENT_URLS: ${HOLDFAST_ADVERTISE_CLIENT_URLS-unset}
      HOLDFAST_CERTS_DIR: ${HOLDFAST_CERTS_DIR-unset}
      HOLDFAST_GO_IMAGE: ${HOLDFAST_GO_IMAGE-unset}
      HOLDFAST_JAEGER_PORT: ${HOLDFAST_JAEGER_PORT-unset}
      HOLDFAST_OTLP_ENDPOINT: ${HOLDFAST_OTLP_ENDPOINT-unset}
      HOLDFAST_OTLP_SAMPLE_LIMIT: ${HOLDFAST_OTLP_SAMPLE_LIMIT-unset}
      HOLDFAST_OTLP_SAMPLE_RATIO: ${HOLDFAST_OTLP_SAMPLE_RATIO-unset}
      HOLDFAST_SPREAD_STREAMS: ${HOLDFAST_SPREAD_STREAMS-unset}
      HOLDFAST_TAG: ${HOLDFAST_TAG-unset}
      HOLDFAST_TRACE_KEYS: ${HOLDFAST_TRACE_KEYS-unset}
      HOLDFAST_TRUSTED_FORWARDERS: ${HOLDFAST_TRUSTED_FORWARDERS-unset}
    # For the values of a large undo in the console. The files have no names, so proxies can share it.
    volumes: ["proxy-scratch:/data", "secret:/secret"]
    # The same check as HAProxy's. During an alarm, reads still work and clients must be able to
    # connect to disarm it.
    healthcheck:
      <<: *ours-health
      test: ["CMD", "/health", "http://127.0.0.1:9100/health?exclude=NOSPACE&exclude=CORRUPT"]
    depends_on: [watch-hub, lease-service]

  haproxy:
    <<: *service
    image: holdfast/haproxy:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      target: haproxy
      args: {<<: *build-args, BASE_IMAGE: "${HOLDFAST_DEBIAN_IMAGE:-docker.io/library/debian:12-slim}"}
    user: "99:99"
    entrypoint: ["haproxy"]
    command: ["-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
    environment:
      PROXY_PROTOCOL: "true"
      # Docker lists a new container in DNS before its address answers.
      CONNECT_WITHIN: 250ms
      # Three each for 8,000 clients, because a stream stays on its connection when the calls move on.
      CONNECTIONS: "24000"
    # Drop the connection to a proxy that acknowledges no data for 6 s. The default of 15 retries
    # takes about 15 minutes, during which watches on that proxy would receive nothing.
    sysctls:
      net.ipv4.tcp_retries2: 4
    # SIGUSR1 waits for streams to end, and watches never do.
    stop_signal: SIGTERM
    healthcheck:
      test: ["CMD", "/health", "http://127.0.0.1:8404/health"]
      interval: 3s
      timeout: 5s
      retries: 20
    ports:
      - "127.0.0.1:${HOLDFAST_CLIENT_PORT:-2379}:2379"
      - "127.0.0.1:${HOLDFAST_CONSOLE_PORT:-2400}:2400"
      - "127.0.0.1:${HOLDFAST_BALANCER_PORT:-8404}:8404"
    depends_on: [proxy]

  # Writes every change to the volume `backup`. That undoes mistakes, but does not survive the host.
  backup:
    <<: *ours
    image: holdfast/holdfast:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      args: {<<: *build-args, SERVICE: holdfast}
    command:
      - backup
      - run
      - --endpoints=http://haproxy:2379
      - --to=/data/backup
      - --listen-metrics-urls=http://0.0.0.0:9100
    environment: {GOMEMLIMIT: 448MiB, TMPDIR: /data}
    healthcheck:
      <<: *ours-health
      test: ["CMD", "/health", "http://127.0.0.1:9100/health"]
    volumes: ["backup:/data"]
    depends_on: [haproxy]

  nats:
    <<: *nats
    build:
      <<: *build
      target: nats
      args: {<<: *build-args, BASE_IMAGE: "${HOLDFAST_NATS_IMAGE:-docker.io/library/nats:2.15.4}"}

  nats-2:
    <<: *nats
    profiles: [nats-cluster]
    command: ["--config", "/etc/nats/nats.conf", "--routes", "nats://nats:6222"]
    depends_on: [nats]

  nats-3:
    <<: *nats
    profiles: [nats-cluster]
    command: ["--config", "/etc/nats/nats.conf", "--routes", "nats://nats:6222"]
    depends_on: [nats]

  jaeger:
    <<: *service
    image: holdfast/jaeger:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      target: jaeger
      args: {<<: *build-args, BASE_IMAGE: "${HOLDFAST_JAEGER_IMAGE:-docker.io/jaegertracing/jaeger:2.17.0}"}
    user: "10001:10001"
    mem_limit: 1g
    cpu_shares: 256
    entrypoint: ["/cmd/jaeger/jaeger-linux"]
    command: ["--config", "/etc/jaeger/config.yaml"]
    environment: {GOMEMLIMIT: 900MiB}
    healthcheck:
      test: ["CMD", "/health", "http://127.0.0.1:13133/status"]
      interval: 3s
      timeout: 5s
      retries: 20
    tmpfs: [/tmp]
    ports:
      - "127.0.0.1:${HOLDFAST_JAEGER_PORT:-16686}:16686"
      # For the spans of your own application.
      - "127.0.0.1:${HOLDFAST_OTLP_GRPC_PORT:-4317}:4317"
      - "127.0.0.1:${HOLDFAST_OTLP_HTTP_PORT:-4318}:4318"

  prometheus:
    <<: *service
    profiles: [observe, grafana]
    image: holdfast/prometheus:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      target: prometheus
      args: {<<: *build-args, BASE_IMAGE: "${HOLDFAST_PROMETHEUS_IMAGE:-docker.io/prom/prometheus:v3.5.0}"}
    user: "65534:65534"
    cpu_shares: 256
    entrypoint: ["/bin/prometheus"]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=2d
      - --enable-feature=exemplar-storage
    healthcheck:
      test: ["CMD", "/health", "http://127.0.0.1:9090/-/healthy"]
      interval: 3s
      timeout: 5s
      retries: 20
    volumes: ["metrics:/prometheus"]
    ports: ["127.0.0.1:${HOLDFAST_PROMETHEUS_PORT:-9090}:9090"]

  # Grafana is not available as a Debian package or Go module, so `make images-offline` cannot build
  # it. This profile needs registry access once.
  grafana:
    <<: *service
    profiles: [grafana]
    image: holdfast/grafana:${HOLDFAST_TAG:-dev}
    build:
      <<: *build
      target: grafana
      args: {<<: *build-args, BASE_IMAGE: "${HOLDFAST_GRAFANA_IMAGE:-docker.io/grafana/grafana:11.6.0}"}
    user: "472:0"
    cpu_shares: 256
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    healthcheck:
      test: ["CMD", "/health", "http://127.0.0.1:3000/api/health"]
      interval: 3s
      timeout: 5s
      retries: 20
    tmpfs: ["/tmp", "/var/lib/grafana:uid=472,gid=0,mode=0770"]
    ports: ["127.0.0.1:${HOLDFAST_GRAFANA_PORT:-3000}:3000"]
    depends_on:
      prometheus: {condition: service_healthy}

networks:
  holdfast: {}

volumes:
  data-1: {}
  data-2: {}
  data-3: {}
  replica-1: {}
  backup: {}
  metrics: {}
  proxy-scratch: {}
  secret: {}
