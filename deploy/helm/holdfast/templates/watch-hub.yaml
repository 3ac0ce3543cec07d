{{- if eq .Values.shape "split" -}}
# Watch-hubs need no Service. They register with the consensus nodes, which send their addresses to
# the proxies.
{{ include "holdfast.feedConsumer" (dict "root" $ "app" "watch-hub" "values" .Values.watchHub) }}
{{- end }}
