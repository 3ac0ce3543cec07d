{{/* The secret with which the processes recognize each other if they have no peer certificates. */}}

{{/*
The name of the Secret that the chart generates, or nothing. Takes the root context. Without `lookup`, as in
`helm template`, each rendering would replace the secret, so the chart then generates it only if auth needs it.
*/}}
{{- define "holdfast.clusterSecret.generated" }}
{{- if and (eq .Values.tls.mode "none") (not (.Values.auth).clusterSecret) }}
{{- if or (.Values.auth).rootSecret (lookup "v1" "ServiceAccount" .Release.Namespace "default") }}
{{- include "holdfast.name" (list . "cluster-secret") }}
{{- end }}
{{- end }}
{{- end }}

{{/* The name of the Secret that a workload mounts, or nothing. A hook runs before the upgrade that adds the Secret. */}}
{{- define "holdfast.clusterSecret" }}
{{- $app := .app }}
{{- $ := .root }}
{{- with include "holdfast.clusterSecret.generated" $ }}
{{- if or (ne $app "resize") $.Release.IsInstall (lookup "v1" "Secret" $.Release.Namespace .) }}{{ . }}{{ end }}
{{- else }}
{{- ($.Values.auth).clusterSecret | default "" }}
{{- end }}
{{- end }}
