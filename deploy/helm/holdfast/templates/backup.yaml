{{- if .Values.backup.enabled }}
{{- $values := .Values.backup }}
{{- $tls := ne .Values.tls.mode "none" }}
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
            {{- if $tls }}
            - --cacert=/tls/client-ca.crt
            - --cert=/tls/client.crt
            - --key=/tls/client.key
            {{- end }}
            {{- if $values.encryptionKeySecret }}
            - --encryption-key-file=/encryption/key
            {{- end }}
            {{- range $values.args }}
            - {{ toJson . }}
            {{- end }}
          env:
            {{- $env := dict "GOMEMLIMIT" (include "holdfast.goMemoryLimit" (list $w 88)) }}
            {{- include "holdfast.variables" (mergeOverwrite $env ($values.env | default dict)) | trim | nindent 12 }}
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
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if not $values.to }}
            - {name: backup, mountPath: /data}
            {{- end }}
            {{- if $values.encryptionKeySecret }}
            - {name: encryption, mountPath: /encryption, readOnly: true}
            {{- end }}
            {{- if $tls }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}} # holds one snapshot at a time
        {{- if not $values.to }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ include "holdfast.name" (list $ "backup") }}}}
        {{- end }}
        {{- with $values.encryptionKeySecret }}
        - {name: encryption, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- if $tls }}
        {{- include "holdfast.tls.volume" $w | nindent 8 }}
        {{- end }}
{{- if not $values.to }}
---
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "holdfast.metadata" (list $ "backup") }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with $values.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: {requests: {storage: {{ $values.storage.size }}}}
{{- end }}
{{- end }}
