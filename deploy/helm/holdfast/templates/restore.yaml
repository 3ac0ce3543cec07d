{{- /*
Restores the first member before an installation; the others join it. No member's pod can restore, so
a lost volume is refilled only by the other members. Helm keeps a release whose restore has failed,
so the next attempt may be an upgrade.
*/}}
{{- $restore := .Values.restore | default dict }}
{{- if or $restore.snapshot $restore.backup }}
{{- if or (not $restore.id) (and $restore.snapshot $restore.backup) }}
{{- fail "a restore needs restore.id, and only one of restore.snapshot and restore.backup" }}
{{- end }}
{{- if and (not (hasPrefix "s3://" ($restore.backup | default ""))) (not $restore.claimName) }}
{{- fail "restore.claimName must name the volume that has the snapshot or the backup" }}
{{- end }}
{{- /* Every namespace has this account. */}}
{{- if and .Release.IsInstall (not (lookup "v1" "ServiceAccount" .Release.Namespace "default")) }}
{{- fail "cannot check that this restore has not run before: use helm install in an existing namespace. Afterwards, helm template needs only restore.id" }}
{{- end }}
{{- $pending := include "holdfast.upgrade.restores" . }}
{{- if and $pending (include "holdfast.upgrade.live" . | fromJson) }}
{{- fail (printf "the restore %s has not run, and cannot while the members' pods use the volumes. Uninstall the release, which keeps its volumes, and install it with the restore values" $restore.id) }}
{{- end -}}
# Created after the restore and kept by an uninstall, so that the restore is never repeated.
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (list $ "restore" (print "restored-" $restore.id)) }}
  annotations: {helm.sh/resource-policy: keep}

{{- if $pending }}
{{- $env := include "holdfast.voter.env" . | fromJson }}
{{- $pod := print (include "holdfast.members" .) "-0" }}
{{- $url := replace "$(ETCD_NAME)" $pod $env.ETCD_INITIAL_ADVERTISE_PEER_URLS }}
{{- if $env.ETCD_WAL_DIR | or (ne $env.HOLDFAST_AUTO_MEMBERSHIP "true") }}
{{- fail "a restore needs automatic membership, and does not support ETCD_WAL_DIR" }}
{{- end }}
{{- if not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $pod)) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "holdfast.selector" (list $ (include "holdfast.members.app" .)) }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    # The default policy would first delete an existing claim.
    helm.sh/hook-delete-policy: hook-failed
{{ include "holdfast.claim" .Values.members.storage }}
{{- end }}
{{- /* The pod is placed like a member, and has the backup's credentials. */}}
{{- $values := merge (pick .Values.members "nodeSelector" "tolerations" "priorityClassName" "resources")
  (pick .Values.backup "envFrom" "serviceAccountName" "podAnnotations" "extraVolumes" "extraVolumeMounts")
}}
{{- $w := dict "root" $ "app" "restore" "values" $values }}
{{- $key := and $restore.backup .Values.backup.encryptionKeySecret }}
{{- include "holdfast.mount" (list $w "data" "/data" (dict "persistentVolumeClaim" (dict "claimName" (print "data-" $pod)))) }}
{{- include "holdfast.mount" (list $w "tmp" "/tmp" (dict "emptyDir" dict)) }}
{{- with $restore.claimName }}
{{- include "holdfast.mount" (list $w "source" "/source" (dict "persistentVolumeClaim" (dict "claimName" . "readOnly" true))) }}
{{- end }}
{{- with $key }}
{{- include "holdfast.mount" (list $w "encryption" "/encryption" (dict "secret" (dict "secretName" . "defaultMode" 0440))) }}
{{- end }}
{{- include "holdfast.hook" (list $w "pre-install,pre-upgrade" 0) }}
      {{- with $restore.backup }}
      initContainers:
        - name: fetch
          image: {{ include "holdfast.image" (list $ "holdfast") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args:
            - backup
            - restore
            - {{ print "--from=" (ternary "" "/source/" (hasPrefix "s3://" .)) . | toJson }}
            - --output=/tmp/snapshot.db
            {{- if $key }}
            - --encryption-key-file=/encryption/key
            {{- end }}
            {{- range $restore.args }}
            - {{ toJson . }}
            {{- end }}
          {{- with $.Values.backup.env }}
          env: {{- include "holdfast.variables" . | trim | nindent 12 }}
          {{- end }}
          {{- include "holdfast.mounts" $w }}
      {{- end }}
      containers:
        - name: restore
          image: {{ include "holdfast.image" (list $ "holdfast") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args:
            - snapshot
            - restore
            - {{ with $restore.snapshot }}{{ print "/source/" . | toJson }}{{ else }}/tmp/snapshot.db{{ end }}
            - {{ print "--data-dir=" $env.ETCD_DATA_DIR | toJson }}
            - {{ print "--initial-cluster-token=" $env.ETCD_INITIAL_CLUSTER_TOKEN | toJson }}
            - --name={{ $pod }}
            - --initial-advertise-peer-urls={{ $url }}
            - --initial-cluster={{ $pod }}={{ $url }}
            - --bump-revision={{ int64 $restore.bumpRevision }}
            {{- if int64 $restore.bumpRevision }}
            - --mark-compacted
            {{- end }}
      {{- include "holdfast.volumes" $w }}
{{- end }}
{{- end }}
