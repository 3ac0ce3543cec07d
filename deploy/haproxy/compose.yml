# An override for docker-compose.yml that runs a current HAProxy in place of Debian's:
#
#   docker compose -f docker-compose.yml -f deploy/haproxy/compose.yml up --build -d
services:
  haproxy:
    image: holdfast/haproxy-current:${HOLDFAST_TAG:-dev}
    build:
      target: haproxy-current
      args: {BASE_IMAGE: "${HOLDFAST_CURRENT_HAPROXY_IMAGE:-docker.io/library/haproxy:3.2}"}
