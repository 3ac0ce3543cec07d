# The equivalent of prometheus.yml for a cluster deployed from deploy/kubernetes, whose network
# policies allow scrapes from the namespace "monitoring". With the Prometheus Operator, add the
# scrape_configs entries as additional scrape configurations and alerts.yml as a PrometheusRule.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: holdfast-etcd
    # Static targets: pod discovery would drop a member whose pod is gone, and no alert would fire.
    static_configs: [{targets: [consensus-0.consensus.holdfast:9100, consensus-1.consensus.holdfast:9100, consensus-2.consensus.holdfast:9100]}]
    relabel_configs:
      - {source_labels: [__address__], regex: "([^.]*)[.].*", target_label: instance}
  - job_name: holdfast
    kubernetes_sd_configs: [{role: pod, namespaces: {names: [holdfast]}}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: metrics, action: keep}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
      - {source_labels: [__meta_kubernetes_pod_name], regex: "consensus-[0-2]", action: drop} # scraped above; added members are discovered here
      - {source_labels: [__meta_kubernetes_pod_label_app], target_label: job, replacement: holdfast-$1}
      # etcd's alert rules and dashboards select jobs whose names contain "etcd".
      - {source_labels: [job], regex: holdfast-consensus, target_label: job, replacement: holdfast-etcd}
    metric_relabel_configs:
      # etcd members serve clients directly, so etcd's dashboards and rules expect request metrics
      # under the members' job.
      - {source_labels: [job, __name__], regex: holdfast-proxy;(grpc_server_.*|etcd_network_client_.*), target_label: job, replacement: holdfast-etcd}
