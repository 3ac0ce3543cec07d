{{- if include "holdfast.hasNATS" . -}}
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (list $ "nats") }}
data:
  nats.conf: |
    {{- .Files.Get (ternary "files/nats.conf" "files/secure.conf" (eq .Values.tls.mode "none")) | trim | nindent 4 }}
{{- end }}
