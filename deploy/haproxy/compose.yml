# An override for docker-compose.yml that runs a current HAProxy in place of 2.6:
#
#   docker compose -f docker-compose.yml -f deploy/haproxy/compose.yml up --build -d
#
# Versions after 2.6 forward gRPC connections unchanged; haproxy.cfg says why.
services:
  haproxy:
    image: holdfast/haproxy-current:${HOLDFAST_TAG:-dev}
    build:
      target: third-party
      args: {BASE_IMAGE: "${HOLDFAST_CURRENT_HAPROXY_IMAGE:-haproxy:3.2}"}
    environment:
      HOLDFAST_TRUSTED_FORWARDERS: ""

  proxy:
    environment:
      # HAProxy cannot replace an X-Forwarded-For header that a client has forged.
      HOLDFAST_TRUSTED_FORWARDERS: ""
      # Clients must reconnect to reach a new proxy.
      HOLDFAST_MAX_CONNECTION_AGE: 5m
