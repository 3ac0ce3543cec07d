# Ingress is denied by default, and each port is open only to its intended callers. Probes come from
# the pod's node, which every network plugin allows.
#
# Every port that carries keys also requires a certificate, so the store stays closed on a network
# plugin that ignores these policies. The metrics ports do not.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: nobody-else}
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: proxy}
spec:
  podSelector: {matchLabels: {app: proxy}}
  policyTypes: [Ingress]
  ingress:
    # To admit the clients in a namespace: kubectl label namespace NAME holdfast.dev/client=true
    - from:
        - namespaceSelector: {matchLabels: {holdfast.dev/client: "true"}}
        - podSelector: {matchLabels: {holdfast.dev/admin: "true"}}
      ports: [{port: 2379}]
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
      ports: [{port: 9100}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: consensus}
spec:
  podSelector: {matchLabels: {app: consensus}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [consensus, proxy, watch-hub, lease-service]}]}}]
      ports: [{port: 2380}]
    # The member's admin port is open only to pods with this label.
    - from: [{podSelector: {matchLabels: {holdfast.dev/admin: "true"}}}]
      ports: [{port: 2381}]
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
      ports: [{port: 9100}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: watch-hub}
spec:
  podSelector: {matchLabels: {app: watch-hub}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [proxy]}]}}]
      ports: [{port: 2380}]
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
      ports: [{port: 9100}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: lease-service}
spec:
  podSelector: {matchLabels: {app: lease-service}}
  policyTypes: [Ingress]
  ingress:
    # An instance relays keepalives to another instance that a proxy cannot reach.
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [proxy, lease-service]}]}}]
      ports: [{port: 2380}]
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
      ports: [{port: 9100}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: nats}
spec:
  podSelector: {matchLabels: {app: nats}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [consensus, watch-hub, lease-service]}]}}]
      ports: [{port: 4222}]
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [nats]}]}}]
      ports: [{port: 6222}]
