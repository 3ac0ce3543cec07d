{{- if .Values.backup.enabled }}
{{- $values := .Values.backup }}
{{- $w := dict "root" $ "app" "backup" "values" $values "identity" "backup" "certs" (list "client") -}}
apiVersion: apps/v1
kind: Deployment
{{ include "holdfast.metadata" (list $ "backup") }}
spec:
  replicas: 1
  selector: {matchLabels: {{ include "holdfast.selector" (list $ "backup") }}}
  # The volume attaches to one node at a time. The new pod resumes without a gap.
  strategy: {type: Recreate}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      terminationGracePeriodSeconds: 30
      containers:
        - name: backup
          image: {{ include "holdfast.image" (list $ "holdfast") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args:
            - backup
            - run
            - --endpoints={{ include "holdfast.clientURL" . }}
            - {{ print "--to=" ($values.to | default "/data/backup") | toJson }}
            - --temp-dir=/tmp
            - --listen-metrics-urls=http://0.0.0.0:9100
            {{- include "holdfast.clientArgs" . }}
            {{- if $values.encryptionKeySecret }}
            - --encryption-key-file=/encryption/key
            {{- end }}
            {{- range $values.args }}
            - {{ toJson . }}
            {{- end }}
          env:
            {{- $env := include "holdfast.goMemoryLimit" (list $w 88) | fromYaml }}
            {{- include "holdfast.variables" (mergeOverwrite $env ($values.env | default dict)) | trim | nindent 12 }}
            {{- include "holdfast.login" . }}
          ports:
            - {name: metrics, containerPort: 9100}
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      {{- include "holdfast.mount" (list $w "tmp" "/tmp" (dict "emptyDir" dict)) }}
      {{- if not $values.to }}
      {{- include "holdfast.mount" (list $w "backup" "/data" (dict "persistentVolumeClaim" (dict "claimName" (include "holdfast.name" (list $ "backup"))))) }}
      {{- end }}
      {{- with $values.encryptionKeySecret }}
      {{- include "holdfast.mount" (list $w "encryption" "/encryption" (dict "secret" (dict "secretName" . "defaultMode" 0440))) }}
      {{- end }}
      {{- include "holdfast.volumes" $w }}
{{- if not $values.to }}
---
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "holdfast.metadata" (list $ "backup") }}
  annotations: {helm.sh/resource-policy: keep}
{{ include "holdfast.claim" $values.storage }}
{{- end }}
{{- end }}
