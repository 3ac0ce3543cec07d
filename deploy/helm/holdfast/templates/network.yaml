{{- if .Values.networkPolicy.enabled }}
{{- $admins := .Values.networkPolicy.admins | default list }}
{{- $clients := include "holdfast.network.peers" (list 2379 (concat (.Values.networkPolicy.clients | default list) $admins)) }}
{{- if (.Values.standby).from }}
{{- $clients = print $clients (include "holdfast.network.own" (list $ 2379 "standby")) }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $clients = print $clients (include "holdfast.network.own" (list $ 2379 "backup")) }}
{{- end }}
{{- $clients = print $clients (include "holdfast.network.own" (list $ 2379 "helm-test")) }}
{{- $console := "" }}
{{- if (.Values.console).enabled }}
{{- $console = include "holdfast.network.peers" (list 2400 $admins) }}
{{- end }}
{{- $members := list (include "holdfast.members.app" .) }}
{{- if (.Values.readReplicas).replicas }}{{ $members = append $members "replica" }}{{ end }}
{{- /* The resize Job is always admitted, because it runs under the previous revision's policies. */}}
{{- $peers := concat (list $ 2380) $members (list "resize") }}
{{- $metrics := include "holdfast.network.peers" (list 9100 .Values.networkPolicy.monitoring) -}}
# Ingress is denied by default, and each port is open only to its intended callers. Probes come from
# the pod's node, which every network plugin allows.
#
# With TLS, every port that carries keys also requires a certificate, so the store stays closed on a
# network plugin that ignores these policies. The metrics ports do not.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "holdfast.name" (list $ "nobody-else") }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "holdfast.releaseLabels" . }}
spec:
  podSelector: {{ if .Values.prefixNames }}{matchLabels: {{ include "holdfast.releaseLabels" . }}}{{ else }}{}{{ end }}
  policyTypes: [Ingress]

{{- if .Values.backup.enabled }}
{{- include "holdfast.network.policy" (list $ "backup") }}
{{- $metrics }}
{{- end }}

{{- if (.Values.standby).from }}
{{- include "holdfast.network.policy" (list $ "standby") }}
{{- $metrics }}
{{- end }}

{{- if eq .Values.shape "standalone" }}
{{- range $members }}
{{- include "holdfast.network.policy" (list $ .) }}
{{- include "holdfast.network.own" $peers }}
{{- $clients }}
{{- $console }}
{{- $metrics }}
{{- end }}
{{- else }}

{{- /* Clients may reach the proxies also with a balancer, so that their connections survive its start. */}}
{{- include "holdfast.network.policy" (list $ "proxy") }}
{{- $clients }}
{{- $console }}
{{- $metrics }}
{{- if include "holdfast.hasBalancer" . }}
{{- include "holdfast.network.own" (list $ 2379 "balancer") }}
{{- if include "holdfast.balancer.senders" . }}
{{- include "holdfast.network.own" (list $ 12379 "balancer") }}
{{- end }}
{{- include "holdfast.network.own" (list $ 9100 "balancer") }}

{{- include "holdfast.network.policy" (list $ "balancer") }}
{{- $clients }}
{{- include "holdfast.network.peers" (list 8404 .Values.networkPolicy.monitoring) }}
{{- end }}

{{- range $members }}
{{- include "holdfast.network.policy" (list $ .) }}
{{- include "holdfast.network.own" (concat $peers (list "proxy" "watch-hub" "lease-service")) }}
{{- include "holdfast.network.peers" (list 2381 $admins) }}
{{- $metrics }}
{{- end }}

{{- include "holdfast.network.policy" (list $ "watch-hub") }}
{{- include "holdfast.network.own" (list $ 2380 "proxy") }}
{{- $metrics }}

{{- include "holdfast.network.policy" (list $ "lease-service") }}
    # An instance relays keepalives to another instance that a proxy cannot reach.
{{- include "holdfast.network.own" (list $ 2380 "proxy" "lease-service") }}
{{- $metrics }}

{{- if .Values.nats.enabled }}
{{- include "holdfast.network.policy" (list $ "nats") }}
{{- include "holdfast.network.own" (concat (list $ 4222) $members (list "watch-hub" "lease-service")) }}
{{- include "holdfast.network.own" (list $ 6222 "nats") }}
{{- end }}
{{- end }}
{{- end }}
