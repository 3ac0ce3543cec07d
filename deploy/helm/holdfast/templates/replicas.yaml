{{- if (.Values.readReplicas).replicas }}
{{- $values := mergeOverwrite (deepCopy .Values.members) .Values.readReplicas -}}
# Members that serve reads and do not vote.
{{ include "holdfast.member.set" (dict "root" $ "app" "replica" "values" $values "strategy" "RollingUpdate") }}
{{- end }}
