# The address for clients.
{{ include "holdfast.services.manifest" (list $ "clients" .Values.service) }}
{{- if (.Values.console).enabled }}
---
# A separate Service, so that a load balancer for clients does not expose the console.
{{ include "holdfast.services.manifest" (list $ "console") }}
{{- end }}
{{- if eq .Values.shape "split" }}
{{- $w := dict "root" $ "app" "proxy" "values" .Values.proxy "identity" "proxy" "certs" (list "server" "peer") }}
{{- $env := dict
  "ETCD_LISTEN_CLIENT_URLS" (print (include "holdfast.scheme" .) "://0.0.0.0:2379")
  "ETCD_ADVERTISE_CLIENT_URLS" (include "holdfast.clientURL" .)
  "ETCD_METRICS" "extensive"
  "HOLDFAST_DRAIN_TIMEOUT" "20s"
  "HOLDFAST_MAX_CONNECTION_AGE" "5m"
  "HOLDFAST_SPREAD_STREAMS" "true"
  "HOLDFAST_CONSENSUS_ENDPOINTS" (include "holdfast.peerURLs" (list $ false))
}}
{{- with include "holdfast.balancer.senders" . }}
{{- $url := print (include "holdfast.scheme" $) "://0.0.0.0:12379" }}
{{- $env = merge (dict "HOLDFAST_LISTEN_PROXY_PROTOCOL_URLS" $url "HOLDFAST_PROXY_PROTOCOL_FROM" .) $env }}
{{- end }}
{{- if include "holdfast.balancer.serves" . }}
{{- /* A proxy fails the balancers' checks before it stops. The age must be below their preStop sleep. */}}
{{- $env = merge (dict "HOLDFAST_DRAIN_DELAY" "3s" "HOLDFAST_MAX_CONNECTION_AGE" "1m") $env }}
{{- /* Each step of a rolling update waits for the readiness delay below, so the steps are larger. */}}
{{- $w = merge $w (dict "maxSurge" "25%") }}
{{- end }}
---
# A Service balances connections, not requests, so each client is asked to reconnect periodically.
# Pods added by the autoscaler then get their share of the load.
{{ include "holdfast.deployment" $w }}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      # The preStop sleep, plus --drain-delay and --drain-timeout, plus a margin.
      terminationGracePeriodSeconds: 45
      {{- include "holdfast.spread" $w | nindent 6 }}
      containers:
        - name: proxy
          image: {{ include "holdfast.image" (list $ "proxy") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          {{- include "holdfast.env" (list $w $env 88) | nindent 10 }}
          ports:
            - {name: clients, containerPort: 2379}
            {{- if include "holdfast.balancer.senders" . }}
            - {name: proxy-protocol, containerPort: 12379}
            {{- end }}
            - {name: metrics, containerPort: 9100}
            {{- if include "holdfast.hasConsole" $w }}
            - {name: console, containerPort: 2400}
            {{- end }}
          lifecycle:
            # A pod is removed from the Service concurrently with its termination, not before it.
            preStop: {sleep: {seconds: 5}}
          startupProbe:
            httpGet: {path: /version, port: metrics}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            # Use a serializable check. Otherwise no proxy would be ready without a quorum, and
            # serializable reads would fail too.
            httpGet: {path: "/health?serializable=true&exclude=NOSPACE&exclude=CORRUPT", port: metrics}
            {{- if include "holdfast.balancer.serves" . }}
            # Rolling updates and evictions stop another proxy once this one is ready, so the balancers
            # must know it by then. They do not wait for readiness themselves.
            initialDelaySeconds: {{ include "holdfast.balancer.dnsLag" . }}
            {{- end }}
            periodSeconds: 3
            timeoutSeconds: 5
          livenessProbe:
            # A Service never ends the connections of a frozen proxy, so only killing it moves its
            # watches and keepalives in time for a short lease. A balancer makes that unnecessary.
            httpGet: {path: /version, port: metrics}
            periodSeconds: 1
            timeoutSeconds: {{ .Values.proxy.livenessTimeoutSeconds | default (ternary 1 10 (empty (include "holdfast.balancer.serves" .))) }}
            failureThreshold: {{ .Values.proxy.livenessFailures | default 2 }}
            terminationGracePeriodSeconds: 1
      {{- include "holdfast.volumes" $w }}
{{- include "holdfast.policies" $w }}
{{- end }}
