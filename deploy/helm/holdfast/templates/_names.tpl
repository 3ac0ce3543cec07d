{{/* Names, labels and URLs. A template with several arguments takes a list that starts with the root context. */}}

{{/* (list $ NAME): the name of a resource. */}}
{{- define "holdfast.name" -}}
{{- $ := first . -}}
{{- if $.Values.prefixNames }}{{ $.Release.Name }}-{{ end }}{{ last . }}
{{- end }}

{{/* The name of the Service for clients. */}}
{{- define "holdfast.service" -}}
{{ ternary .Release.Name "holdfast" .Values.prefixNames }}
{{- end }}

{{/* The label "app" of the Raft members. */}}
{{- define "holdfast.members.app" -}}
{{ ternary "consensus" "member" (eq .Values.shape "split") }}
{{- end }}

{{/* The name of the members' StatefulSet and of its headless Service. */}}
{{- define "holdfast.members" -}}
{{ include "holdfast.name" (list . (include "holdfast.members.app" .)) }}
{{- end }}

{{/* Not empty if the release runs NATS. */}}
{{- define "holdfast.hasNATS" -}}
{{ if and (eq .Values.shape "split") .Values.nats.enabled }}true{{ end }}
{{- end }}

{{/* (list $ APP): the labels that select a workload's pods. Kubernetes does not allow them to change. */}}
{{- define "holdfast.selector" -}}
{{- $ := first . -}}
{app: {{ last . }}{{ if $.Values.prefixNames }}, app.kubernetes.io/instance: {{ quote $.Release.Name }}{{ end }}}
{{- end }}

{{/* (list $ APP): the labels of a workload's resources and pods. */}}
{{- define "holdfast.labels" -}}
{{ include "holdfast.selector" . | trimSuffix "}" }}, app.kubernetes.io/part-of: holdfast}
{{- end }}

{{/* The labels that all pods of the release have. */}}
{{- define "holdfast.releaseLabels" -}}
{app.kubernetes.io/part-of: holdfast{{ if .Values.prefixNames }}, app.kubernetes.io/instance: {{ quote .Release.Name }}{{ end }}}
{{- end }}

{{/* (list $ APP [NAME]): the metadata of a workload's resource, which is named after APP by default. */}}
{{- define "holdfast.metadata" -}}
{{- $ := first . -}}
metadata:
  name: {{ include "holdfast.name" (list $ (last .)) }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "holdfast.labels" (slice . 0 2) }}
{{- end }}

{{- define "holdfast.scheme" -}}
{{ ternary "http" "https" (eq .Values.tls.mode "none") }}
{{- end }}

{{- define "holdfast.clientURL" -}}
{{ include "holdfast.scheme" . }}://{{ include "holdfast.service" . }}.{{ .Release.Namespace }}.svc:2379
{{- end }}

{{/* (list $ POD): a member's peer URL. */}}
{{- define "holdfast.peerURL" -}}
{{- $ := first . -}}
{{ include "holdfast.scheme" $ }}://{{ last . }}.{{ include "holdfast.members" $ }}:2380
{{- end }}

{{/* (list $ NAMED): the peer URLs of all members, each after "NAME=" if NAMED is true. */}}
{{- define "holdfast.peerURLs" -}}
{{- $ := first . -}}
{{- $named := last . -}}
{{- range $i := until (int $.Values.members.replicas) }}
{{- $pod := printf "%s-%d" (include "holdfast.members" $) $i }}
{{- if $i }},{{ end }}{{ if $named }}{{ $pod }}={{ end }}{{ include "holdfast.peerURL" (list $ $pod) }}
{{- end }}
{{- end }}

{{/* (list $ PROGRAM): the image of one of Holdfast's programs. */}}
{{- define "holdfast.image" -}}
{{- $ := first . -}}
{{ $.Values.image.repository }}/{{ last . }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}
{{- end }}
