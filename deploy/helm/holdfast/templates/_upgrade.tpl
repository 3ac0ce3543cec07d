{{/*
Decisions that depend on the running release. Each template takes the root context.

`helm upgrade --reuse-values` leaves out the defaults of keys that the previous chart lacked, so all
templates read newer sections as (.Values.section).key and treat a missing key as its default.
*/}}

{{/* The voters that run, as JSON: name, env, ready and deleted. Empty at an installation and in `helm template`. */}}
{{- define "holdfast.upgrade.live" }}
{{- $live := dict }}
{{- range $name := list "consensus" "member" (print .Release.Name "-consensus") (print .Release.Name "-member") }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $set) $.Release.Name }}
{{- $env := dict }}
{{- range $set.spec.template.spec.containers }}
{{- if has .name (list "consensus-node" "holdfast") }}{{ range .env }}{{ $_ := set $env .name (.value | default "") }}{{ end }}{{ end }}
{{- end }}
{{- $live = dict "name" $name "env" $env "deleted" (not (empty $set.metadata.deletionTimestamp)) "ready" (ge (int ($set.status).readyReplicas) (int $set.spec.replicas)) }}
{{- end }}
{{- end }}
{{- toJson $live }}
{{- end }}

{{/* Not empty if the upgrade changes the number of voters. */}}
{{- define "holdfast.upgrade.resizes" }}
{{- with include "holdfast.upgrade.live" . | fromJson }}
{{- $listed := (include "holdfast.voter.env" $ | fromJson).ETCD_INITIAL_CLUSTER }}
{{- if ne (len (splitList "," (get .env "ETCD_INITIAL_CLUSTER"))) (len (splitList "," $listed)) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Not empty if the values ask for a restore that has yet to run: it has no record, and no ready members show
that it ran. Empty if lookup does not work; every namespace has the account "default".
*/}}
{{- define "holdfast.upgrade.restores" }}
{{- $restore := .Values.restore | default dict }}
{{- if and (or $restore.snapshot $restore.backup) (lookup "v1" "ServiceAccount" .Release.Namespace "default") }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (include "holdfast.name" (list . (print "restored-" $restore.id))) }}
{{- if not (or $record (include "holdfast.upgrade.live" . | fromJson).ready) }}true{{ end }}
{{- end }}
{{- end }}

{{/* A rolling update stops the last pod even while another is down, so it starts only if all are ready. */}}
{{- define "holdfast.upgrade.strategy" }}
{{- $ready := include "holdfast.upgrade.live" . | fromJson | dig "ready" true }}
{{- .Values.members.updateStrategy | default (ternary "RollingUpdate" "OnDelete" $ready) }}
{{- end }}

{{/* Fails if the upgrade would separate the members from their data or from each other. */}}
{{- define "holdfast.upgrade.check" }}
{{- with $live := include "holdfast.upgrade.live" . | fromJson }}
{{- $env := include "holdfast.voter.env" $ | fromJson }}
{{- if .deleted }}
{{- fail (printf "the StatefulSet %s is still being deleted. Wait until it and the release's pods are gone, and run this command again" .name) }}
{{- end }}
{{- if ne .name (include "holdfast.members" $) }}
{{- fail (printf "shape and prefixNames cannot change: the data is in the volumes of %s, and %s would start without it. Restore a backup into a new release instead" .name (include "holdfast.members" $)) }}
{{- end }}
{{- range $key, $value := dict "ETCD_DATA_DIR" "members.dataDir" "ETCD_INITIAL_CLUSTER_TOKEN" "members.clusterToken" }}
{{- if ne (get $live.env $key) (get $env $key) }}
{{- fail (printf "%s and restore.id cannot change: with another %s the members would lose their data or each other. To restore, uninstall the release, which keeps its volumes, and install it with the restore values" $value $key) }}
{{- end }}
{{- end }}
{{- $wasTLS := hasPrefix "https:" (get .env "ETCD_LISTEN_PEER_URLS") }}
{{- if and (ne $wasTLS (hasPrefix "https:" $env.ETCD_LISTEN_PEER_URLS)) (ne (toString $.Values.members.updateStrategy) "OnDelete") }}
{{- fail "tls.mode cannot change to or from none in a rolling update, because old and new members would not reach each other. Set members.updateStrategy=OnDelete and move them by hand" }}
{{- end }}
{{- if and (include "holdfast.upgrade.resizes" $) (eq $env.HOLDFAST_AUTO_MEMBERSHIP "true") (ne (get .env "HOLDFAST_AUTO_MEMBERSHIP") "true") }}
{{- fail "members.replicas cannot change yet, because the members run without automatic membership. Upgrade with the current number first" }}
{{- end }}
{{- end }}
{{- end }}
