{{- if include "holdfast.hasBalancer" . }}
{{- include "holdfast.balancer.check" . }}
{{- $values := include "holdfast.balancer.values" . | fromJson }}
{{- $config := .Files.Get "files/haproxy.cfg" }}
{{- $w := dict "root" $ "app" "balancer" "values" $values "annotations" (dict "checksum/config" (sha256sum $config)) }}
{{- $proxies := max .Values.proxy.replicas (.Values.proxy.autoscaling).maxReplicas }}
{{- /* During a rolling update, the slots also hold new proxies and former ones. */}}
{{- $env := dict
  "PROXY_HOST" (printf "%s.%s.svc.%s" (include "holdfast.name" (list $ "proxies")) .Release.Namespace $values.clusterDomain)
  "PROXY_SLOTS" (max 64 (mul 3 $proxies) | toString)
  "PROXY_PROTOCOL" (include "holdfast.balancer.senders" . | empty | not | toString)
  "CONNECT_WITHIN" "1s"
  "CONNECTIONS" "7900"
  "DNS_LAG" (print (include "holdfast.balancer.dnsLag" .) "s")
-}}
# Lists the proxies for the balancers. A proxy stays listed while it drains, because a balancer closes
# the connections of one that disappears.
{{ include "holdfast.services.manifest" (list $ "proxies") }}
---
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (list $ "balancer") }}
data:
  haproxy.cfg: |
    {{- $config | trim | nindent 4 }}
---
{{ include "holdfast.deployment" $w }}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      # The preStop sleep, plus HAProxy's hard-stop-after, plus a margin.
      terminationGracePeriodSeconds: 90
      {{- include "holdfast.spread" $w | nindent 6 }}
      containers:
        - name: haproxy
          image: {{ $values.image }}
          {{- include "holdfast.container" $w | nindent 10 }}
          command: [haproxy]
          args: [-W, -db, -f, /etc/haproxy/haproxy.cfg]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- include "holdfast.variables" (mergeOverwrite $env ($values.env | default dict)) | trim | nindent 12 }}
          ports:
            - {name: clients, containerPort: 2379}
            - {name: metrics, containerPort: 8404}
          lifecycle:
            # HAProxy cannot ask a client to leave, so wait until the proxies' --max-connection-age has
            # moved all calls to other balancers. Only streams remain, which clients resume.
            preStop: {sleep: {seconds: 75}}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
          livenessProbe:
            # Only killing a frozen balancer ends its connections.
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            timeoutSeconds: {{ $values.livenessTimeoutSeconds | default 1 }}
            failureThreshold: {{ $values.livenessFailures }}
            terminationGracePeriodSeconds: 1
      {{- include "holdfast.mount" (list $w "config" "/etc/haproxy" (dict "configMap" (dict "name" (include "holdfast.name" (list $ "balancer"))))) }}
      {{- include "holdfast.volumes" $w }}
{{- include "holdfast.policies" $w }}
{{- end }}
