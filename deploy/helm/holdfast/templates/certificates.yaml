{{- if eq .Values.tls.mode "cert-manager" }}
{{- $config := .Values.tls.certManager }}
{{- $nats := include "holdfast.hasNATS" . }}
{{- $selfSigned := include "holdfast.name" (list $ "self-signed") }}
{{- $own := list }}
{{- range list "client" "peer" (ternary "" "nats" (empty $nats)) | compact }}
{{- if not (hasKey $config.issuers .) }}{{ $own = append $own . }}{{ end }}
{{- end }}
{{- if $own }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: {{ $selfSigned }}, namespace: {{ quote $.Release.Namespace }}, labels: {{ include "holdfast.releaseLabels" $ }}}
spec: {selfSigned: {}}
{{- end }}
{{- range $own }}
{{- $name := include "holdfast.name" (list $ (print . "-ca")) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}, labels: {{ include "holdfast.releaseLabels" $ }}}
spec:
  isCA: true
  secretName: {{ $name }}
  issuerRef: {name: {{ $selfSigned }}}
  commonName: {{ $name }}
  duration: 87600h
  # With a new key, the CA's renewal would invalidate every certificate that it has signed.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}, labels: {{ include "holdfast.releaseLabels" $ }}}
spec: {ca: {secretName: {{ $name }}}}
{{- end }}

{{- /* localhost is for kubectl port-forward. */}}
{{- $peer := "peer.holdfast.internal" }}
{{- $edge := print (include "holdfast.services.hosts" (list $ 2379 2400)) " " (join " " $config.dnsNames) }}
{{- include "holdfast.tls.certificate" (list $ "consensus-node-peer" "peer" "consensus-node" "server client" (print $peer (include "holdfast.services.hosts" (list $ 2380)))) }}
{{- if eq .Values.shape "standalone" }}
{{- include "holdfast.tls.certificate" (list $ "consensus-node-server" "client" "consensus-node" "server" (print "localhost" $edge)) }}
{{- else }}
{{- include "holdfast.tls.certificate" (list $ "consensus-node-server" "client" "consensus-node" "server" (print "localhost" (include "holdfast.services.hosts" (list $ 2381)))) }}
{{- include "holdfast.tls.certificate" (list $ "proxy-server" "client" "proxy" "server" (print "localhost" $edge)) }}
{{- range list "proxy" "watch-hub" "lease-service" }}
{{- include "holdfast.tls.certificate" (list $ (print . "-peer") "peer" . "server client" $peer) }}
{{- end }}
{{- end }}
{{- if $nats }}
{{- include "holdfast.tls.certificate" (list $ "nats-nats" "nats" "nats" "server client" (include "holdfast.services.hosts" (list $ 4222 6222))) }}
{{- range list "consensus-node" "watch-hub" "lease-service" }}
{{- include "holdfast.tls.certificate" (list $ (print . "-nats") "nats" . "client" "") }}
{{- end }}
{{- end }}
{{- if (.Values.standby).from }}
{{- include "holdfast.tls.certificate" (list $ "standby-client" "client" "root" "client" "") }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- include "holdfast.tls.certificate" (list $ "backup-client" "client" "root" "client" "") }}
{{- end }}
{{- include "holdfast.tls.certificate" (list $ "hooks-client" "client" (ternary "helm-test" "root" (empty (.Values.auth).rootSecret)) "client" "") }}
{{- range $config.users }}
{{- include "holdfast.tls.certificate" (list $ (print "user-" .) "client" . "client" "") }}
{{- end }}
{{- end }}
