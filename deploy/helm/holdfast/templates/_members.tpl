{{/* The voters and the read replicas; _workload.tpl describes the argument. */}}

{{/* The variables of a member, including the user's, as JSON. */}}
{{- define "holdfast.member.env" }}
{{- $ := .root }}
{{- $values := .values }}
{{- $split := eq $.Values.shape "split" }}
{{- $name := include "holdfast.name" (list $ .app) }}
{{- $scheme := include "holdfast.scheme" $ }}
{{- $env := dict
  "ETCD_DATA_DIR" $values.dataDir
  "ETCD_LISTEN_PEER_URLS" (print $scheme "://0.0.0.0:2380")
  "ETCD_INITIAL_ADVERTISE_PEER_URLS" (printf "%s://$(ETCD_NAME).%s:2380" $scheme $name)
  "ETCD_INITIAL_CLUSTER" (include "holdfast.peerURLs" (list $ true))
  "ETCD_INITIAL_CLUSTER_STATE" $values.initialClusterState
  "ETCD_INITIAL_CLUSTER_TOKEN" $values.clusterToken
  "HOLDFAST_AUTO_DEFRAG" (toString $values.autoDefrag)
  "HOLDFAST_AUTO_MEMBERSHIP" "true"
}}
{{- if $split }}
{{- $_ := set $env "ETCD_ADVERTISE_CLIENT_URLS" (include "holdfast.clientURL" $) }}
{{- $_ := set $env "HOLDFAST_LISTEN_ADMIN_URLS" (print $scheme "://0.0.0.0:2381") }}
{{- else }}
{{- $_ := set $env "ETCD_ADVERTISE_CLIENT_URLS" (printf "%s://$(ETCD_NAME).%s.%s.svc:2379" $scheme $name $.Release.Namespace) }}
{{- $_ := set $env "ETCD_LISTEN_CLIENT_URLS" (print $scheme "://0.0.0.0:2379") }}
{{- end }}
{{- if $.Values.members.compressValues }}{{ $_ := set $env "HOLDFAST_COMPRESS_VALUES" "true" }}{{ end }}
{{- if eq .app "replica" }}{{ $_ := set $env "HOLDFAST_REPLICA" "true" }}
{{- else }}
{{- $priorities := list }}
{{- range $ordinal, $priority := ($values.leaderPriority).ordinals }}
{{- $priorities = append $priorities (printf "%s-%s=%d" $name $ordinal (int64 $priority)) }}
{{- end }}
{{- range $zone, $priority := ($values.leaderPriority).zones }}
{{- if not ($.Values.zones).routing }}{{ fail "members.leaderPriority.zones needs zones.routing=true, which gives each member its zone" }}{{ end }}
{{- $priorities = append $priorities (printf "%s=%d" $zone (int64 $priority)) }}
{{- end }}
{{- with $priorities }}{{ $_ := set $env "HOLDFAST_LEADER_PRIORITY" (join "," .) }}{{ end }}
{{- end }}
{{- range $more := list $.Values.env $values.env }}
{{- range $key, $value := $more }}{{ $_ := set $env $key $value }}{{ end }}
{{- end }}
{{- /* A restored cluster leaves the old data alone, refuses old members, and never starts empty. */}}
{{- with $id := ($.Values.restore).id }}
{{- range $key := list "ETCD_DATA_DIR" "ETCD_INITIAL_CLUSTER_TOKEN" }}
{{- with get $env $key }}{{ $_ := set $env $key (print (trimSuffix "/" .) "-" $id) }}{{ end }}
{{- end }}
{{- $_ := set $env "ETCD_INITIAL_CLUSTER_STATE" "existing" }}
{{- end }}
{{- toJson $env }}
{{- end }}

{{/* The same for the voters. Takes the root context. */}}
{{- define "holdfast.voter.env" }}
{{- include "holdfast.member.env" (dict "root" . "app" (include "holdfast.members.app" .) "values" .Values.members) }}
{{- end }}

{{/* The spec of a claim for a `storage` section of the values. */}}
{{- define "holdfast.claim" -}}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: {requests: {storage: {{ .size }}}}
{{- end }}

{{/* A StatefulSet of members and its Service. The workload also has `strategy`, the update strategy. */}}
{{- define "holdfast.member.set" }}
{{- $ := .root }}
{{- $values := .values }}
{{- $split := eq $.Values.shape "split" }}
{{- $name := include "holdfast.name" (list $ .app) }}
{{- $app := .app }}
{{- $program := ternary "consensus-node" "holdfast" $split }}
{{- $certs := list "server" "peer" (ternary "" "nats" (empty (include "holdfast.hasNATS" $))) | compact }}
{{- $w := dict "root" $ "app" $app "identity" "consensus-node" "certs" $certs
  "values" (set (deepCopy $values) "env" (include "holdfast.member.env" . | fromJson))
  "mounts" (list (dict "name" "data" "mountPath" "/data"))
-}}
{{- /* A standby gets its users and its auth setting from the primary. */}}
{{- if and ($.Values.auth).rootSecret (not ($.Values.standby).from) }}
{{- $_ := set $w.values.env "HOLDFAST_INITIAL_ROOT_PASSWORD_FILE" "/root-login/password" }}
{{- $secret := dict "secretName" $.Values.auth.rootSecret "defaultMode" 0440 }}
{{- include "holdfast.mount" (list $w "root-login" "/root-login" (dict "secret" $secret)) }}
{{- end -}}
{{ include "holdfast.services.manifest" (list $ $app) }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "holdfast.metadata" (list $ $app) }}
spec:
  serviceName: {{ $name }}
  replicas: {{ $values.replicas }}
  # Start all pods together, because a single member never becomes ready.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ .strategy }}}
  selector: {matchLabels: {{ include "holdfast.selector" (list $ $app) }}}
  template:
    {{- include "holdfast.pod" $w | nindent 4 }}
      terminationGracePeriodSeconds: 30
      {{- with include "holdfast.zoneSpread" $w }}
      topologySpreadConstraints: {{- nindent 8 . }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq $values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {{ include "holdfast.selector" (list $ $app) }}}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {{ include "holdfast.selector" (list $ $app) }}}
          {{- end }}
      containers:
        - name: {{ $program }}
          image: {{ include "holdfast.image" (list $ $program) }}
          {{- include "holdfast.container" $w | nindent 10 }}
          {{- include "holdfast.env" (list $w dict 75) | nindent 10 }}
          ports:
            - {name: peer, containerPort: 2380}
            - {{ ternary "{name: admin, containerPort: 2381}" "{name: clients, containerPort: 2379}" $split }}
            - {name: metrics, containerPort: 9100}
            {{- if include "holdfast.hasConsole" $w }}
            - {name: console, containerPort: 2400}
            {{- end }}
          {{- if not $split }}
          lifecycle:
            # A pod is removed from the Service concurrently with its termination, not before it.
            preStop: {sleep: {seconds: 5}}
          {{- end }}
          # Readiness requires a linearizable read. Liveness requires only an HTTP response, because
          # without a quorum no member is ready and restarting them all would not help.
          startupProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            {{- if $split }}
            httpGet: {path: /health, port: metrics}
            {{- else }}
            # During an alarm, clients must still be able to connect, to free space or to disarm it.
            httpGet: {path: "/health?exclude=NOSPACE&exclude=CORRUPT", port: metrics}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      {{- include "holdfast.volumes" $w }}
  volumeClaimTemplates:
    - metadata: {name: data}
      {{- include "holdfast.claim" $values.storage | nindent 6 }}
{{- include "holdfast.policies" $w }}
{{- end }}
