{{- /* A StatefulSet's pods get a label with its name and an 11-character suffix, and labels end at 63. */}}
{{- if and .Values.prefixNames (not (regexMatch "^[a-z]([-a-z0-9]{0,40}[a-z0-9])?$" .Release.Name)) }}
{{- fail (printf "the release name %q must start with a letter, have no dots and have at most 42 characters" .Release.Name) }}
{{- end }}
{{- include "holdfast.upgrade.check" . -}}
# The Raft members, which are the only stateful service. docs/kubernetes.md describes how to update,
# add, remove and replace them. A rolling update stops the last pod even while another is down.
{{ include "holdfast.member.set" (dict "root" $ "app" (include "holdfast.members.app" .) "values" .Values.members "strategy" (include "holdfast.upgrade.strategy" .)) }}
