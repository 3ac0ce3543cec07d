{{/* The flags of `holdfast standby run` and `promote`, as a YAML list. Takes the root context. */}}
{{- define "holdfast.standby.flags" }}
{{- $values := .Values.standby }}
- {{ print "--from=" (join "," $values.from) | toJson }}
- --to={{ include "holdfast.clientURL" . }}
- --temp-dir=/tmp
{{- if $values.tlsSecret }}
- --from-cacert=/primary-tls/client-ca.crt
- --from-cert=/primary-tls/client.crt
- --from-key=/primary-tls/client.key
{{- end }}
{{- if $values.passwordSecret }}
- --from-user=root
- --from-password-file=/primary-login/password
{{- end }}
{{- if ne .Values.tls.mode "none" }}
- --to-cacert=/tls/client-ca.crt
- --to-cert=/tls/client.crt
- --to-key=/tls/client.key
{{- end }}
{{- range $values.args }}
- {{ toJson . }}
{{- end }}
{{- end }}
