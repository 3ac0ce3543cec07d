{{/* What the balancer and the other workloads must agree on. Each template takes the root context. */}}

{{/* Not empty if the release runs balancers. */}}
{{- define "holdfast.hasBalancer" -}}
{{ if and (eq .Values.shape "split") (.Values.balancer).enabled }}true{{ end }}
{{- end }}

{{/* Not empty if the Service for clients leads to the balancers. */}}
{{- define "holdfast.balancer.serves" -}}
{{ if and (include "holdfast.hasBalancer" .) (not .Values.balancer.standby) }}true{{ end }}
{{- end }}

{{/* The senders from which the proxies take the PROXY protocol, or nothing if it is off. */}}
{{- define "holdfast.balancer.senders" -}}
{{ if include "holdfast.hasBalancer" . }}{{ join "," .Values.balancer.proxyProtocolFrom }}{{ end }}
{{- end }}

{{/* The section balancer as JSON. The defaults repeat values.yaml for --reuse-values; see _upgrade.tpl. */}}
{{- define "holdfast.balancer.values" }}
{{- $defaults := fromYaml `
image: haproxy:2.6
replicas: 2
clusterDomain: cluster.local
dnsCacheSeconds: 30
livenessFailures: 2
resources: {requests: {cpu: 250m, memory: 128Mi}, limits: {memory: 512Mi}}
disruptionBudget: {enabled: true, maxUnavailable: 1}
` }}
{{- /* If all other keys are set, Helm has applied values.yaml, and the user has removed any missing resources. */}}
{{- $applied := true }}
{{- range keys (omit $defaults "resources") }}{{ $applied = and $applied (hasKey $.Values.balancer .) }}{{ end }}
{{- if $applied }}{{ $defaults = omit $defaults "resources" }}{{ end }}
{{- mergeOverwrite $defaults .Values.balancer | toJson }}
{{- end }}

{{/* The seconds after which every balancer knows of a new proxy: the cache, a query, a check and a margin. */}}
{{- define "holdfast.balancer.dnsLag" -}}
{{ add (include "holdfast.balancer.values" . | fromJson).dnsCacheSeconds 5 }}
{{- end }}

{{/* Fails if the upgrade would move the clients of a running release to balancers that are not ready, or
that would not reach the proxies. */}}
{{- define "holdfast.balancer.check" }}
{{- $service := lookup "v1" "Service" .Release.Namespace (include "holdfast.service" .) }}
{{- $balancers := lookup "apps/v1" "Deployment" .Release.Namespace (include "holdfast.name" (list . "balancer")) }}
{{- $moves := and (include "holdfast.balancer.serves" .) (eq (dig "spec" "selector" "app" "" $service) "proxy") }}
{{- if and $moves (not (dig "status" "readyReplicas" 0 $balancers)) }}
{{- fail "no balancer is ready yet, so clients could not connect. Upgrade with balancer.standby=true and --wait first, and then with balancer.standby=false" }}
{{- end }}
{{- $sent := false }}
{{- range dig "spec" "template" "spec" "containers" list $balancers }}
{{- range .env }}{{ if eq .name "PROXY_PROTOCOL" }}{{ $sent = eq .value "true" }}{{ end }}{{ end }}
{{- end }}
{{- $sends := not (empty (include "holdfast.balancer.senders" .)) }}
{{- if and $balancers (include "holdfast.balancer.serves" .) (ne $sent $sends) }}
{{- fail "balancers and proxies would use different ports during this upgrade. Set or clear balancer.proxyProtocolFrom with balancer.standby=true and --wait first, and then upgrade with balancer.standby=false" }}
{{- end }}
{{- end }}
