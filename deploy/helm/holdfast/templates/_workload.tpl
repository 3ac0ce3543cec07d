{{/*
The parts that workloads share. Each template takes a dict that describes one workload:
  root      the root context
  app       its label "app" and the suffix of its name
  values    its section of the values
  identity  the name of its certificates, as in the directories of `make certs`
  certs     the certificates that it uses: server, peer, nats and client
  mounts    optional: its volume mounts, apart from /tls
  volumes   optional: their volumes
*/}}

{{/* The metadata of a pod template and the start of its spec. */}}
{{- define "holdfast.pod" -}}
metadata:
  labels: {{ include "holdfast.labels" (list .root .app) }}
  {{- with merge (dict) (.annotations | default dict) (.values.podAnnotations | default dict) }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Service links would set variables such as HOLDFAST_PORT, which look like Holdfast's own settings.
  enableServiceLinks: false
  automountServiceAccountToken: false
  {{- with .values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  securityContext:
    {{- with .root.Values.podSecurityContext }}{{ toYaml . | nindent 4 }}{{ else }}
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
    {{- end }}
    {{- /* Otherwise the kubelet changes the owner of every file in the backup's volume at each start. */}}
    {{- if and (eq .app "backup") (not (get (.root.Values.podSecurityContext | default dict) "fsGroupChangePolicy")) }}
    fsGroupChangePolicy: OnRootMismatch
    {{- end }}
  {{- with .root.Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- with .values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- define "holdfast.spread" -}}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {{ include "holdfast.selector" (list .root .app) }}}
  {{- with include "holdfast.zoneSpread" . }}{{ nindent 2 . }}{{ end }}
{{- end }}

{{- define "holdfast.zoneSpread" -}}
{{- if (.root.Values.zones).spread -}}
- maxSkew: 1
  topologyKey: topology.kubernetes.io/zone
  whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .root.Values.zones.spread "required") }}
  labelSelector: {matchLabels: {{ include "holdfast.selector" (list .root .app) }}}
{{- end }}
{{- end }}

{{- define "holdfast.mounts" }}
      {{- $mounts := concat (.mounts | default list) (.values.extraVolumeMounts | default list) }}
      {{- if and .certs (ne .root.Values.tls.mode "none") }}
      {{- $mounts = append $mounts (dict "name" "tls" "mountPath" "/tls" "readOnly" true) }}
      {{- end }}
      {{- with $mounts }}
          volumeMounts: {{- toYaml . | nindent 12 }}
      {{- end }}
{{- end }}

{{/* The end of a pod template: the mounts of its last container, and its volumes. */}}
{{- define "holdfast.volumes" }}
      {{- include "holdfast.mounts" . }}
      {{- $tls := and .certs (ne .root.Values.tls.mode "none") }}
      {{- $volumes := concat (.volumes | default list) (.values.extraVolumes | default list) }}
      {{- if or $tls $volumes }}
      volumes:
        {{- with $volumes }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if $tls }}{{ include "holdfast.tls.volume" . | nindent 8 }}{{ end }}
      {{- end }}
{{- end }}

{{/* (list WORKLOAD NAME PATH SOURCE): adds a volume and its mount to a workload. */}}
{{- define "holdfast.mount" }}
{{- $w := first . }}
{{- $_ := set $w "mounts" (append ($w.mounts | default list) (dict "name" (index . 1) "mountPath" (index . 2))) }}
{{- $_ := set $w "volumes" (append ($w.volumes | default list) (set (last .) "name" (index . 1))) }}
{{- end }}

{{/* The fields that all containers have. */}}
{{- define "holdfast.container" -}}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
{{- with .values.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
resources: {{- toYaml .values.resources | nindent 2 }}
securityContext:
  {{- with .root.Values.securityContext }}{{ toYaml . | nindent 2 }}{{ else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  {{- end }}
{{- end }}

{{/* The entries of `env` for a dict of variables. */}}
{{- define "holdfast.variables" -}}
{{- range $name, $value := . }}
- {name: {{ $name }}, value: {{ toJson $value }}}
{{- end }}
{{- end }}

{{/*
(list WORKLOAD PERCENT): GOMEMLIMIT as YAML, so that Go collects garbage before reaching the memory limit.
It is empty without a limit, and a server then reads that of its cgroup, which a LimitRange may set.
*/}}
{{- define "holdfast.goMemoryLimit" -}}
{{- $percent := last . -}}
{{- with dig "limits" "memory" "" ((first .).values.resources | default dict) }}
{{- $mebibytes := mul (regexFind "^[0-9]+" .) (ternary 1024 1 (hasSuffix "Gi" .)) }}
GOMEMLIMIT: {{ div (mul $mebibytes $percent) 100 }}MiB
{{- end }}
{{- end }}

{{/*
(list WORKLOAD VARIABLES PERCENT): the `env` of a Holdfast program. The user's variables override
VARIABLES, but add to the console's hosts. PERCENT is for holdfast.goMemoryLimit.
*/}}
{{- define "holdfast.env" -}}
{{- $w := first . -}}
{{- $ := $w.root -}}
{{- $env := index . 1 -}}
{{- $_ := set $env "ETCD_LISTEN_METRICS_URLS" "http://0.0.0.0:9100" }}
{{- $_ := merge $env (include "holdfast.goMemoryLimit" (list $w (last .)) | fromYaml) }}
{{- if has "nats" $w.certs }}
{{- $scheme := ternary "nats" "tls" (eq $.Values.tls.mode "none") }}
{{- $_ := set $env "HOLDFAST_NATS_URL" (printf "%s://%s:4222" $scheme (include "holdfast.name" (list $ "nats"))) }}
{{- end }}
{{- if and ($.Values.audit).enabled (has "server" $w.certs) }}
{{- $_ := set $env "HOLDFAST_AUDIT_LOG" "stdout" }}
{{- end }}
{{- if include "holdfast.hasConsole" $w }}
{{- $_ := set $env "HOLDFAST_LISTEN_CONSOLE_URLS" (print (include "holdfast.scheme" $) "://0.0.0.0:2400") }}
{{- end }}
{{- with and (has "peer" $w.certs) (include "holdfast.clusterSecret" $w) }}
{{- $_ := set $env "HOLDFAST_CLUSTER_SECRET_FILE" "/cluster-secret/secret" }}
{{- include "holdfast.mount" (list $w "cluster-secret" "/cluster-secret" (dict "secret" (dict "secretName" . "defaultMode" 0440))) }}
{{- end }}
{{- range $more := list (include "holdfast.tls.env" $w | fromYaml) $.Values.env $w.values.env }}
{{- range $name, $value := $more }}{{ $_ := set $env $name $value }}{{ end }}
{{- end }}
{{- if include "holdfast.hasConsole" $w }}
{{- $hosts := print (include "holdfast.services.hosts" (list $ 2400)) " " (get $env "HOLDFAST_CONSOLE_HOSTS") }}
{{- $_ := set $env "HOLDFAST_CONSOLE_HOSTS" (splitList " " $hosts | compact | join ",") }}
{{- /* For the values of a large undo. */}}
{{- if and (eq (toString $env.HOLDFAST_CONSOLE_WRITES) "true") (not $env.TMPDIR) }}
{{- $_ := set $env "TMPDIR" "/console-scratch" }}
{{- include "holdfast.mount" (list $w "console-scratch" "/console-scratch" (dict "emptyDir" dict)) }}
{{- end }}
{{- end -}}
env:
  - name: ETCD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  {{- if and ($.Values.zones).routing (not $env.HOLDFAST_ZONE) }}
  - name: HOLDFAST_ZONE
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  {{- end }}
  {{- if contains "$(POD_IP)" (toJson $env) }}
  - name: POD_IP
    valueFrom: {fieldRef: {fieldPath: status.podIP}}
  {{- end }}
  {{- include "holdfast.variables" $env | trim | nindent 2 }}
{{- end }}

{{/* Not empty if the workload serves the console. */}}
{{- define "holdfast.hasConsole" -}}
{{ if and (.root.Values.console).enabled (has .app (list "proxy" "member")) }}true{{ end }}
{{- end }}

{{/* The `env` entries with which a client logs in as root if it has no certificate. Takes the root context. */}}
{{- define "holdfast.login" }}
            {{- if and (.Values.auth).rootSecret (eq .Values.tls.mode "none") }}
            - {name: ETCDCTL_USER, value: root}
            - {name: ETCDCTL_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote .Values.auth.rootSecret }}, key: password}}}
            {{- end }}
{{- end }}

{{/* The `args` entries for a client's certificate. Takes the root context. */}}
{{- define "holdfast.clientArgs" }}
            {{- if ne .Values.tls.mode "none" }}
            - --cacert=/tls/client-ca.crt
            - --cert=/tls/client.crt
            - --key=/tls/client.key
            {{- end }}
{{- end }}

{{/* (list WORKLOAD EVENTS RETRIES): the start of a hook's Job, up to its containers. A failed one stays, with its log. */}}
{{- define "holdfast.hook" }}
{{- $w := first . }}
---
apiVersion: batch/v1
kind: Job
{{ include "holdfast.metadata" (list $w.root $w.app) }}
  annotations:
    helm.sh/hook: {{ index . 1 }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: {{ last . }}
  {{- with $w.deadlineSeconds }}
  activeDeadlineSeconds: {{ . }}
  {{- end }}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      restartPolicy: Never
{{- end }}

{{/* The start of a Deployment, up to its pod template. The workload may have `maxSurge`. */}}
{{- define "holdfast.deployment" -}}
apiVersion: apps/v1
kind: Deployment
{{ include "holdfast.metadata" (list .root .app) }}
spec:
  {{- if not (dig "autoscaling" "enabled" false .values) }}
  replicas: {{ .values.replicas }}
  {{- end }}
  selector: {matchLabels: {{ include "holdfast.selector" (list .root .app) }}}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: {{ .maxSurge | default 1 }}}
{{- end }}

{{/* A workload's autoscaler and disruption budget, as further documents. */}}
{{- define "holdfast.policies" -}}
{{- if dig "autoscaling" "enabled" false .values }}
{{- if gt (int .values.autoscaling.minReplicas) (int .values.autoscaling.maxReplicas) }}
{{- fail (printf "%s: autoscaling.minReplicas is greater than maxReplicas" .app) }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
{{ include "holdfast.metadata" (list .root .app) }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "holdfast.name" (list .root .app) }}}
  minReplicas: {{ .values.autoscaling.minReplicas }}
  maxReplicas: {{ .values.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: {{ .values.autoscaling.cpuPercent }}}}
  behavior:
    # Scale down slowly, because the clients of each removed pod must reconnect.
    scaleDown:
      stabilizationWindowSeconds: 300
      policies: [{type: Pods, value: 1, periodSeconds: 60}]
{{- end }}
{{- if .values.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "holdfast.metadata" (list .root .app) }}
spec:
  maxUnavailable: {{ .values.disruptionBudget.maxUnavailable }}
  selector: {matchLabels: {{ include "holdfast.selector" (list .root .app) }}}
{{- end }}
{{- end }}

{{/* A watch-hub or lease-service. Neither needs a Service: the nodes send their addresses to the proxies. */}}
{{- define "holdfast.feedConsumer" -}}
{{- $ := .root -}}
{{- $_ := set . "identity" .app -}}
{{- $_ := set . "certs" (list "peer" (ternary "nats" "" $.Values.nats.enabled) | compact) -}}
{{- $scheme := include "holdfast.scheme" $ -}}
{{- /* Proxies connect to the pod's IP address, because its name does not resolve from other pods. */ -}}
{{- $env := dict
  "ETCD_LISTEN_PEER_URLS" (print $scheme "://0.0.0.0:2380")
  "HOLDFAST_ADVERTISE_PEER_URLS" (print $scheme "://$(POD_IP):2380")
  "HOLDFAST_CONSENSUS_ENDPOINTS" (include "holdfast.peerURLs" (list $ false))
-}}
{{ include "holdfast.deployment" . }}
  template:
    {{- include "holdfast.pod" . | nindent 4 }}
      terminationGracePeriodSeconds: 30
      {{- include "holdfast.spread" . | nindent 6 }}
      containers:
        - name: {{ .app }}
          image: {{ include "holdfast.image" (list $ .app) }}
          {{- include "holdfast.container" . | nindent 10 }}
          {{- include "holdfast.env" (list . $env 88) | nindent 10 }}
          ports:
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 9100}
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 3
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      {{- include "holdfast.volumes" . }}
{{- include "holdfast.policies" . }}
{{- end }}
