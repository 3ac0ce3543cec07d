{{- if .Values.serviceMonitor.enabled -}}
# The metrics ports of all pods. Pods that are not ready are the ones most worth scraping.
apiVersion: v1
kind: Service
{{ include "holdfast.metadata" (list $ "metrics") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "holdfast.releaseLabels" . }}
  ports:
    - {name: metrics, port: 9100, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "holdfast.service" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ merge (dict) .Values.serviceMonitor.labels (include "holdfast.releaseLabels" . | fromYaml) | toJson }}
spec:
  selector: {matchLabels: {{ include "holdfast.selector" (list $ "metrics") }}}
  endpoints:
    - port: metrics
      interval: {{ quote .Values.serviceMonitor.interval }}
      {{- $job := include "holdfast.service" . }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        - {sourceLabels: [__meta_kubernetes_pod_label_app], targetLabel: job, replacement: "{{ $job }}-$1"}
        # etcd's alert rules and dashboards select jobs whose names contain "etcd".
        - {sourceLabels: [__meta_kubernetes_pod_label_app], regex: {{ include "holdfast.members.app" . }}, targetLabel: job, replacement: {{ $job }}-etcd}
      metricRelabelings:
        # etcd members serve clients directly, so those also expect request metrics under the members' job.
        - sourceLabels: [job, __name__]
          regex: {{ $job }}-proxy;(grpc_server_.*|etcd_network_client_.*)
          targetLabel: job
          replacement: {{ $job }}-etcd
{{- end }}
