{{/*
The Services. Their manifests, the names in the certificates and the console's hosts all come from
this table. Only the Service for metrics, which never uses TLS, is not in it.
*/}}

{{/* The table as YAML, by the suffix of the name. Takes the root context. `app` is the selected workload. */}}
{{- define "holdfast.services" }}
{{- $split := eq .Values.shape "split" }}
{{- $edge := ternary "proxy" "member" $split }}
clients: {app: {{ ternary $edge "balancer" (empty (include "holdfast.balancer.serves" .)) }}, name: {{ include "holdfast.service" . | quote }}, ports: [[clients, 2379]]}
console: {app: {{ $edge }}, ports: [[console, 2400]]}
{{- range list (include "holdfast.members.app" .) "replica" }}
{{ . }}: {app: {{ . }}, headless: true, ports: [[peer, 2380], {{ ternary "[admin, 2381]" "[clients, 2379]" $split }}, [metrics, 9100]]}
{{- end }}
proxies: {app: proxy, headless: true, ports: [[metrics, 9100]]}
nats: {app: nats, ports: [[client, 4222]]}
nats-servers: {app: nats, headless: true, ports: [[cluster, 6222]]}
{{- end }}

{{/* (list $ KEY): one entry of the table, with its name, as JSON. */}}
{{- define "holdfast.services.entry" }}
{{- $entry := get (include "holdfast.services" (first .) | fromYaml) (last .) }}
{{- merge $entry (dict "name" (include "holdfast.name" .)) | toJson }}
{{- end }}

{{/* (list $ KEY [VALUES]): the manifest of a Service. VALUES may have `type` and `annotations`. */}}
{{- define "holdfast.services.manifest" }}
{{- $ := first . }}
{{- $service := include "holdfast.services.entry" (slice . 0 2) | fromJson }}
{{- $values := slice . 2 | first | default dict -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $service.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "holdfast.labels" (list $ $service.app) }}
  {{- with $values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $values.type }}
  type: {{ . }}
  {{- end }}
  {{- if $service.headless }}
  clusterIP: None
  # Its users must also find the pods that are not ready.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{ include "holdfast.selector" (list $ $service.app) }}
  ports:
    {{- range $service.ports }}
    - {name: {{ first . }}, port: {{ last . }}}
    {{- end }}
{{- end }}

{{/*
(list $ PORT...): every host name of the Services that have one of the ports, each after a space. That
includes the Services that are turned off, so that turning one on need not wait for a new certificate.
*/}}
{{- define "holdfast.services.hosts" }}
{{- $ := first . }}
{{- $wanted := toStrings (rest .) }}
{{- $namespace := $.Release.Namespace }}
{{- range $key, $_ := include "holdfast.services" $ | fromYaml }}
{{- $service := include "holdfast.services.entry" (list $ $key) | fromJson }}
{{- $names := list }}
{{- range $service.ports }}
{{- if has (toString (last .)) $wanted }}{{ $names = list $service.name }}{{ end }}
{{- end }}
{{- if and $names $service.headless }}{{ $names = append $names (print "*." $service.name) }}{{ end }}
{{- range $names }} {{ . }} {{ . }}.{{ $namespace }} {{ . }}.{{ $namespace }}.svc {{ . }}.{{ $namespace }}.svc.cluster.local{{ end }}
{{- end }}
{{- end }}
