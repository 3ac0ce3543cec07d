{{- with $name := include "holdfast.clusterSecret.generated" . }}
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}, labels: {{ include "holdfast.releaseLabels" $ }}}
data:
  secret: {{ lookup "v1" "Secret" $.Release.Namespace $name | dig "data" "secret" (randAlphaNum 32 | b64enc) }}
{{- end }}
