{{- if include "holdfast.hasNATS" . }}
{{- $tls := ne .Values.tls.mode "none" }}
{{- $name := include "holdfast.name" (list $ "nats") }}
{{- $servers := include "holdfast.name" (list $ "nats-servers") }}
{{- $checksum := dict "checksum/config" (.Files.Get (ternary "files/secure.conf" "files/nats.conf" $tls) | sha256sum) }}
{{- $w := dict "root" $ "app" "nats" "values" .Values.nats "identity" "nats" "certs" (list "nats") "annotations" $checksum }}
{{- $files := dict "NATS_CERT_FILE" "/tls/nats.crt" "NATS_KEY_FILE" "/tls/nats.key" "NATS_CA_FILE" "/tls/nats-ca.crt" -}}
# The bus stores nothing. Without it, Holdfast keeps working with higher latency.
{{ include "holdfast.services.manifest" (list $ "nats") }}
---
{{ include "holdfast.services.manifest" (list $ "nats-servers") }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "holdfast.metadata" (list $ "nats") }}
spec:
  serviceName: {{ $servers }}
  replicas: {{ .Values.nats.replicas }}
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ include "holdfast.selector" (list $ "nats") }}}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      terminationGracePeriodSeconds: 45
      {{- include "holdfast.spread" $w | nindent 6 }}
      containers:
        - name: nats
          {{- /* --reuse-values keeps the default of an earlier chart, which has known vulnerabilities. */}}
          image: {{ eq .Values.nats.image "nats:2.14.2" | ternary "nats:2.15.4" .Values.nats.image }}
          {{- include "holdfast.container" $w | nindent 10 }}
          command: [/nats-server]
          args:
            - --config
            - /etc/nats/nats.conf
            - --routes
            - {{ range $i := until (int .Values.nats.replicas) }}{{ if $i }},{{ end }}nats://{{ $name }}-{{ $i }}.{{ $servers }}:6222{{ end }}
          {{- with merge (dict) (.Values.nats.env | default dict) (ternary $files dict $tls) }}
          env:
            {{- include "holdfast.variables" . | trim | nindent 12 }}
          {{- end }}
          ports:
            - {name: client, containerPort: 4222}
            - {name: cluster, containerPort: 6222}
            - {name: monitor, containerPort: 8222}
          {{- if $tls }}
          startupProbe:
            httpGet: {path: /healthz, port: monitor}
            periodSeconds: 3
            failureThreshold: 20
          # NATS reads renewed certificates only on a signal, and a probe sends one without a shell or
          # a sidecar. Connections stay open.
          readinessProbe:
            exec: {command: [/nats-server, --signal, reload=1]}
            periodSeconds: 60
            timeoutSeconds: 10
          {{- else }}
          readinessProbe:
            httpGet: {path: /healthz, port: monitor}
            periodSeconds: 3
          {{- end }}
          livenessProbe:
            httpGet: {path: /healthz, port: monitor}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      {{- include "holdfast.mount" (list $w "config" "/etc/nats" (dict "configMap" (dict "name" $name))) }}
      {{- include "holdfast.volumes" $w }}
{{- include "holdfast.policies" $w }}
{{- end }}
