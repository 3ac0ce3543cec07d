{{/* TLS for a workload; _workload.tpl describes the argument. The files have the names of `make certs`. */}}

{{/* The variables that name the files, as YAML. */}}
{{- define "holdfast.tls.env" -}}
{{- if ne .root.Values.tls.mode "none" }}
{{- if has "server" .certs }}
ETCD_CERT_FILE: /tls/server.crt
ETCD_KEY_FILE: /tls/server.key
ETCD_TRUSTED_CA_FILE: /tls/client-ca.crt
ETCD_CLIENT_CERT_AUTH: "true"
{{- end }}
{{- if has "peer" .certs }}
ETCD_PEER_CERT_FILE: /tls/peer.crt
ETCD_PEER_KEY_FILE: /tls/peer.key
ETCD_PEER_TRUSTED_CA_FILE: /tls/peer-ca.crt
ETCD_PEER_CLIENT_CERT_AUTH: "true"
{{- if ne .app "proxy" }}
# A certificate cannot list the IP addresses of the pods that call.
ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true"
{{- end }}
{{- if has .app (list "proxy" "lease-service") }}
# Watch-hubs and lease-services are dialed by pod IP, so verify this name instead.
HOLDFAST_PEER_SERVER_NAME: peer.holdfast.internal
{{- end }}
{{- end }}
{{- if has "nats" .certs }}
HOLDFAST_NATS_CA_FILE: /tls/nats-ca.crt
HOLDFAST_NATS_CERT_FILE: /tls/nats.crt
HOLDFAST_NATS_KEY_FILE: /tls/nats.key
{{- end }}
{{- end }}
{{- end }}

{{/* The name of the CA that signs a kind of certificate. */}}
{{- define "holdfast.tls.ca" -}}
{{ ternary "client" . (eq . "server") }}
{{- end }}

{{/* The volume "tls". cert-manager writes one Secret per certificate, which the volume combines. */}}
{{- define "holdfast.tls.volume" -}}
{{- $ := .root -}}
{{- $identity := .identity -}}
- name: tls
  {{- if eq $.Values.tls.mode "secrets" }}
  {{- $name := get $.Values.tls.secretNames $identity | default (include "holdfast.name" (list $ (print $identity "-tls"))) }}
  secret: {secretName: {{ quote $name }}, defaultMode: 0440}
  {{- else }}
  projected:
    defaultMode: 0440
    sources:
      {{- range .certs }}
      - secret:
          name: {{ include "holdfast.name" (list $ (print $identity "-" .)) }}
          items:
            - {key: tls.crt, path: {{ . }}.crt}
            - {key: tls.key, path: {{ . }}.key}
            - {key: ca.crt, path: {{ include "holdfast.tls.ca" . }}-ca.crt}
      {{- end }}
  {{- end }}
{{- end }}

{{/*
(list $ NAME CA COMMON_NAME USAGES HOSTS): a Certificate. USAGES is "server", "client" or both, and HOSTS
is a list; both are separated by spaces.
*/}}
{{- define "holdfast.tls.certificate" }}
{{- $ := first . }}
{{- $name := include "holdfast.name" (list $ (index . 1)) }}
{{- $ca := index . 2 }}
{{- $own := dict "name" (include "holdfast.name" (list $ (print $ca "-ca"))) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}, labels: {{ include "holdfast.releaseLabels" $ }}}
spec:
  secretName: {{ $name }}
  issuerRef: {{ get $.Values.tls.certManager.issuers $ca | default $own | toJson }}
  # The whole subject is the user name in NATS, and the common name is the user name in Holdfast.
  commonName: {{ index . 3 | quote }}
  subject: {organizations: [Holdfast]}
  duration: {{ quote $.Values.tls.certManager.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature{{ range splitList " " (index . 4) }}, {{ . }} auth{{ end }}]
  {{- with index . 5 | splitList " " | compact }}
  dnsNames: {{ toJson . }}
  {{- end }}
{{- end }}
