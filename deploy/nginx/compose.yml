# An override for docker-compose.yml that runs nginx in place of HAProxy:
#
#   docker compose -f docker-compose.yml -f deploy/nginx/compose.yml up --build -d
services:
  # The service keeps its name, which is the address that the cluster advertises.
  haproxy:
    image: holdfast/nginx:${HOLDFAST_TAG:-dev}
    build:
      target: nginx
      args: {BASE_IMAGE: "${HOLDFAST_NGINX_IMAGE:-docker.io/library/nginx:1.30}"}
    entrypoint: ["nginx"]
    command: ["-e", "stderr", "-c", "/etc/nginx/nginx.conf", "-g", "daemon off;"]
    # Each call has its own connection to a proxy, so the local ports must be reused quickly.
    sysctls:
      net.ipv4.tcp_tw_reuse: 1
    healthcheck:
      test: ["CMD", "/health", "http://127.0.0.1:2378/version"]
    tmpfs: [/tmp]
    ports: ["127.0.0.1:${HOLDFAST_HTTP1_PORT:-2378}:2378"]

  proxy:
    environment:
      # nginx names the client in a header. Docker takes nginx's address from one of these networks.
      HOLDFAST_TRUSTED_FORWARDERS: ${HOLDFAST_TRUSTED_FORWARDERS-10.0.0.0/8,172.16.0.0/12,192.168.0.0/16}
      HOLDFAST_MAX_CONNECTION_AGE: "0"
      # These pings show nginx that the proxy of an idle stream is running.
      ETCD_GRPC_KEEPALIVE_INTERVAL: 1s
      # nginx answers none while its client is slow to read.
      ETCD_GRPC_KEEPALIVE_TIMEOUT: 10m
