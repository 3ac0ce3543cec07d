{{- if (.Values.standby).from }}
{{- $values := deepCopy .Values.standby }}
{{- /* An upgrade with --reuse-values from a release without this section lacks its defaults. */}}
{{- if not (hasKey $values "args") }}
{{- $_ := merge $values (fromYaml "resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 512Mi}}") }}
{{- end }}
{{- $w := dict "root" $ "app" "standby" "values" $values "identity" "standby" "certs" (list "client") -}}
apiVersion: apps/v1
kind: Deployment
{{ include "holdfast.metadata" (list $ "standby") }}
spec:
  replicas: {{ dig "replicas" 2 $values }}
  selector: {matchLabels: {{ include "holdfast.selector" (list $ "standby") }}}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      terminationGracePeriodSeconds: 30
      {{- include "holdfast.spread" $w | nindent 6 }}
      containers:
        - name: standby
          image: {{ include "holdfast.image" (list $ "holdfast") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args:
            - standby
            - run
            - --listen-metrics-urls=http://0.0.0.0:9100
            {{- include "holdfast.standby.flags" . | trim | nindent 12 }}
          {{- with include "holdfast.variables" (merge (dict) ($values.env | default dict) (include "holdfast.goMemoryLimit" (list $w 88) | fromYaml)) }}
          env: {{- . | trim | nindent 12 }}
          {{- end }}
          ports:
            - {name: metrics, containerPort: 9100}
          # The probes ignore the lag, because the pod is needed most while the primary is down.
          readinessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      {{- include "holdfast.mount" (list $w "tmp" "/tmp" (dict "emptyDir" dict)) }}
      {{- range $name, $secret := dict "primary-tls" $values.tlsSecret "primary-login" $values.passwordSecret }}
      {{- if $secret }}
      {{- include "holdfast.mount" (list $w $name (print "/" $name) (dict "secret" (dict "secretName" $secret "defaultMode" 0440))) }}
      {{- end }}
      {{- end }}
      {{- include "holdfast.volumes" $w }}
{{- end }}
