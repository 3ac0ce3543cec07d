# An override for docker-compose.yml: mutual TLS on every connection that carries keys, and
# authentication enabled.
#
#   make certs
#   docker compose -f docker-compose.yml -f docker-compose.secure.yml up --build -d
#   bin/etcdctl --endpoints https://127.0.0.1:2379 --cacert certs/root/client-ca.crt \
#     --cert certs/root/client.crt --key certs/root/client.key user list
#
# Each container mounts only its own directory of certs/, or of HOLDFAST_CERTS_DIR; the option z
# labels it for SELinux. The metrics ports stay on HTTP for health checks and Prometheus. Tracing is
# off, because the Jaeger container accepts spans without TLS.

x-peer-tls: &peer-tls
  ETCD_PEER_CERT_FILE: /tls/peer.crt
  ETCD_PEER_KEY_FILE: /tls/peer.key
  ETCD_PEER_TRUSTED_CA_FILE: /tls/peer-ca.crt
  ETCD_PEER_CLIENT_CERT_AUTH: "true"
  # Containers get their addresses and host names when they start, so no certificate can list them.
  # Every certificate of the peer CA has this name instead.
  HOLDFAST_PEER_SERVER_NAME: peer.holdfast.internal
  HOLDFAST_OTLP_ENDPOINT: ""

x-peer-listener: &peer-listener
  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
  ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true"

x-client-tls: &client-tls
  ETCD_CERT_FILE: /tls/server.crt
  ETCD_KEY_FILE: /tls/server.key
  ETCD_TRUSTED_CA_FILE: /tls/client-ca.crt
  ETCD_CLIENT_CERT_AUTH: "true"
  ETCD_ADVERTISE_CLIENT_URLS: "${HOLDFAST_ADVERTISE_CLIENT_URLS:-https://haproxy:2379}"

x-nats-tls: &nats-tls
  HOLDFAST_NATS_URL: tls://nats:4222
  HOLDFAST_NATS_CA_FILE: /tls/nats-ca.crt
  HOLDFAST_NATS_CERT_FILE: /tls/nats.crt
  HOLDFAST_NATS_KEY_FILE: /tls/nats.key

x-endpoints: &endpoints
  HOLDFAST_CONSENSUS_ENDPOINTS: https://consensus-1:2380,https://consensus-2:2380,https://consensus-3:2380

x-consensus-environment: &consensus-environment
  <<: [*peer-tls, *peer-listener, *client-tls, *nats-tls]
  ETCD_INITIAL_CLUSTER: consensus-1=https://consensus-1:2380,consensus-2=https://consensus-2:2380,consensus-3=https://consensus-3:2380
  HOLDFAST_LISTEN_ADMIN_URLS: https://0.0.0.0:2381
  HOLDFAST_INITIAL_ROOT_PASSWORD_FILE: /tls/root-password

x-consensus-certs: &consensus-certs ${HOLDFAST_CERTS_DIR:-./certs}/consensus-node:/tls:ro,z

x-nats: &nats
  command: ["--config", "/etc/nats/secure.conf"]
  environment:
    NATS_CERT_FILE: /tls/nats.crt
    NATS_KEY_FILE: /tls/nats.key
    NATS_CA_FILE: /tls/nats-ca.crt
  volumes:
    - ${HOLDFAST_CERTS_DIR:-./certs}/nats:/tls:ro,z

services:
  # The members have their own volumes, because those of docker-compose.yml hold http peer URLs.
  consensus-1:
    environment:
      <<: *consensus-environment
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://consensus-1:2380
    volumes: ["secure-data-1:/data", *consensus-certs]

  consensus-2:
    environment:
      <<: *consensus-environment
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://consensus-2:2380
    volumes: ["secure-data-2:/data", *consensus-certs]

  consensus-3:
    environment:
      <<: *consensus-environment
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://consensus-3:2380
    volumes: ["secure-data-3:/data", *consensus-certs]

  replica-1:
    environment:
      <<: *consensus-environment
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://replica-1:2380
    volumes: ["secure-replica-1:/data", *consensus-certs]

  watch-hub:
    environment:
      <<: [*peer-tls, *peer-listener, *nats-tls, *endpoints]
    volumes: ["${HOLDFAST_CERTS_DIR:-./certs}/watch-hub:/tls:ro,z"]

  lease-service:
    environment:
      <<: [*peer-tls, *peer-listener, *nats-tls, *endpoints]
    volumes: ["${HOLDFAST_CERTS_DIR:-./certs}/lease-service:/tls:ro,z"]

  proxy:
    environment:
      <<: [*peer-tls, *client-tls, *endpoints]
      ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
      HOLDFAST_LISTEN_CONSOLE_URLS: https://0.0.0.0:2400
      HOLDFAST_CONSOLE_WRITES: "false"
      HOLDFAST_CONSOLE_JAEGER_URL: ""
      HOLDFAST_TRUSTED_FORWARDERS: "" # no balancer can set a header inside TLS
      HOLDFAST_LISTEN_PROXY_PROTOCOL_URLS: https://0.0.0.0:12379
      HOLDFAST_LISTEN_CONSOLE_PROXY_PROTOCOL_URLS: https://0.0.0.0:12400
    volumes: ["${HOLDFAST_CERTS_DIR:-./certs}/proxy:/tls:ro,z"]

  # A snapshot needs the role root.
  backup:
    command:
      - backup
      - run
      - --endpoints=https://haproxy:2379
      - --cacert=/tls/client-ca.crt
      - --cert=/tls/client.crt
      - --key=/tls/client.key
      - --to=/data/backup
      - --listen-metrics-urls=http://0.0.0.0:9100
    volumes: ["secure-backup:/data", "${HOLDFAST_CERTS_DIR:-./certs}/root:/tls:ro,z"]

  nats: *nats
  nats-2: &routed-nats
    <<: *nats
    command: ["--config", "/etc/nats/secure.conf", "--routes", "nats://nats:6222"]
  nats-3: *routed-nats

  jaeger:
    profiles: [jaeger]

volumes:
  secure-data-1: {}
  secure-data-2: {}
  secure-data-3: {}
  secure-replica-1: {}
  secure-backup: {}
