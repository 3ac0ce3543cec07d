{{- $env := include "holdfast.voter.env" . | fromJson }}
{{- $program := ternary "consensus-node" "holdfast" (eq .Values.shape "split") }}
{{- $values := pick .Values.members "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" "podAnnotations" }}
{{- $_ := set $values "resources" (fromYaml "{requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}") }}

{{- /*
An upgrade that keeps the size skips the resize, and so needs no quorum. A rollback runs the hooks
that were stored with its target, which cannot know the size at that time. The deadline ends the Job
before Helm's default timeout, so that it does not resize after Helm has given up. Before a restore
there are no members to resize.
*/}}
{{- if eq $env.HOLDFAST_AUTO_MEMBERSHIP "true" }}
{{- $events := "pre-rollback" }}
{{- $resizes := or .Values.members.alwaysResize (include "holdfast.upgrade.resizes" .) }}
{{- if and $resizes (not (include "holdfast.upgrade.restores" .)) }}{{ $events = "pre-upgrade,pre-rollback" }}{{ end }}
{{- $own := merge (dict "env" (omit $env "ETCD_DATA_DIR")) $values (pick .Values.members "envFrom" "extraVolumes" "extraVolumeMounts") }}
{{- $w := dict "root" $ "app" "resize" "values" $own "identity" "consensus-node" "certs" (list "peer") "deadlineSeconds" 240 }}
{{- include "holdfast.hook" (list $w $events 1) }}
      containers:
        - name: resize
          image: {{ include "holdfast.image" (list $ $program) }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args: [resize]
          {{- include "holdfast.env" (list $w dict 88) | nindent 10 }}
      {{- include "holdfast.volumes" $w }}
{{- end }}

{{- $w := dict "root" $ "app" "helm-test" "values" $values "identity" "hooks" "certs" (list "client") }}
{{- include "holdfast.hook" (list $w "test" 1) }}
      containers:
        - name: test
          image: {{ include "holdfast.image" (list $ "holdfast") }}
          {{- include "holdfast.container" $w | nindent 10 }}
          args:
            - ctl
            - endpoint
            - health
            - --endpoints={{ include "holdfast.clientURL" . }}
            {{- include "holdfast.clientArgs" . }}
          {{- with include "holdfast.login" . }}
          env: {{- . }}
          {{- end }}
      {{- include "holdfast.volumes" $w }}
