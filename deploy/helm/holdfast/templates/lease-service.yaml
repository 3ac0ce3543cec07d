{{- if eq .Values.shape "split" -}}
# The replica count is fixed, because lease ownership depends on the set of instances and leases
# move whenever it changes.
{{ include "holdfast.feedConsumer" (dict "root" $ "app" "lease-service" "values" .Values.leaseService) }}
{{- end }}
