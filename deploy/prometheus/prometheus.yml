# A scalable service's DNS name resolves to all of its replicas, so one entry discovers them all,
# including those added later.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  # etcd's alert rules and dashboards select jobs whose names contain "etcd".
  - job_name: holdfast-etcd
    # Static targets: DNS discovery would drop a member whose container is gone, and no alert would
    # fire.
    static_configs: [{targets: [consensus-1:9100, consensus-2:9100, consensus-3:9100]}]
  - job_name: holdfast-proxy
    dns_sd_configs: [{names: [proxy], type: A, port: 9100, refresh_interval: 5s}]
    metric_relabel_configs:
      # etcd members serve clients directly, so etcd's dashboards and rules expect request metrics
      # under the members' job.
      - {source_labels: [__name__], regex: grpc_server_.*|etcd_network_client_.*, target_label: job, replacement: holdfast-etcd}
  - job_name: holdfast-watch-hub
    dns_sd_configs: [{names: [watch-hub], type: A, port: 9100, refresh_interval: 5s}]
  - job_name: holdfast-lease-service
    dns_sd_configs: [{names: [lease-service], type: A, port: 9100, refresh_interval: 5s}]
  - job_name: holdfast-backup
    static_configs: [{targets: [backup:9100]}]
  - job_name: haproxy
    dns_sd_configs: [{names: [haproxy], type: A, port: 8404, refresh_interval: 5s}]
  - job_name: jaeger
    dns_sd_configs: [{names: [jaeger], type: A, port: 8888, refresh_interval: 5s}]
