{{- if (.Values.standby).from }}
{{- $values := .Values.standby }}
{{- $w := dict "root" $ "app" "standby" "values" $values "identity" "standby" "certs" (list "client") -}}
apiVersion: apps/v1
kind: Deployment
{{ include "holdfast.metadata" (list $ "standby") }}
spec:
  replicas: {{ dig "replicas" 1 $values }}
  selector: {matchLabels: {{ include "holdfast.selector" (list $ "standby") }}}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      terminationGracePeriodSeconds: 30
      {{- include "holdfast.spread" $w | nindent 6 }}
      containers:
        # It has no ports and no probes: the members report the lag.
        - name: standby
          image: {{ include "holdfast.image" (list $ "holdfast") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args:
            - standby
            - run
            {{- include "holdfast.standby.flags" . | trim | nindent 12 }}
          {{- with include "holdfast.variables" (merge (dict) ($values.env | default dict) (include "holdfast.goMemoryLimit" (list $w 88) | fromYaml)) }}
          env: {{- . | trim | nindent 12 }}
          {{- end }}
      {{- include "holdfast.mount" (list $w "tmp" "/tmp" (dict "emptyDir" dict)) }}
      {{- range $name, $secret := dict "primary-tls" $values.tlsSecret "primary-login" $values.passwordSecret }}
      {{- if $secret }}
      {{- include "holdfast.mount" (list $w $name (print "/" $name) (dict "secret" (dict "secretName" $secret "defaultMode" 0440))) }}
      {{- end }}
      {{- end }}
      {{- include "holdfast.volumes" $w }}
{{- end }}
