{{/* (list $ APP): the start of the NetworkPolicy of a workload, up to its rules. */}}
{{- define "holdfast.network.policy" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "holdfast.metadata" . }}
spec:
  podSelector: {matchLabels: {{ include "holdfast.selector" . }}}
  policyTypes: [Ingress]
  ingress:
{{- end }}

{{/* (list $ PORT APP...): a rule that admits workloads of this release. */}}
{{- define "holdfast.network.own" }}
    {{- $ := first . }}
    - ports: [{port: {{ index . 1 }}}]
      from:
        {{- range slice . 2 }}
        - podSelector: {matchLabels: {{ include "holdfast.selector" (list $ .) }}}
        {{- end }}
{{- end }}

{{/* (list PORT PEERS): a rule that admits PEERS. A rule without peers would admit everyone. */}}
{{- define "holdfast.network.peers" }}
    {{- if last . }}
    - ports: [{port: {{ first . }}}]
      from: {{- toYaml (last .) | nindent 8 }}
    {{- end }}
{{- end }}
