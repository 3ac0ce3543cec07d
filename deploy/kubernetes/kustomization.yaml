# Create the Secrets, then deploy:
#
#   make certs
#   deploy/kubernetes/secrets.sh certs | kubectl apply --server-side -f -
#   kubectl apply -k deploy/kubernetes
#
# To upgrade a cluster that runs without TLS, first read the steps in docs/kubernetes.md.
#
# `make manifests` generates the resources, except the namespace, from deploy/helm/holdfast.
#
# Consensus nodes keep their volumes when the StatefulSet is deleted; everything else is stateless.
# Build the images with `make images`, push them to your registry, and set newName and newTag below.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
labels:
  - pairs: {app.kubernetes.io/part-of: holdfast}
resources:
  - namespace.yaml
  - consensus.yaml
  - proxy.yaml
  - watch-hub.yaml
  - lease-service.yaml
  - nats.yaml
  - network.yaml
configMapGenerator:
  - name: nats
    files: [nats.conf]
images:
  - {name: holdfast/consensus-node, newTag: dev}
  - {name: holdfast/proxy, newTag: dev}
  - {name: holdfast/watch-hub, newTag: dev}
  - {name: holdfast/lease-service, newTag: dev}
  - {name: nats, newTag: 2.15.4}
# To export traces, uncomment the patch and set the address of an OTLP gRPC receiver.
#patches:
#  - target: {kind: Deployment|StatefulSet, name: consensus|proxy|watch-hub|lease-service}
#    patch: |
#      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: HOLDFAST_OTLP_ENDPOINT, value: "jaeger.monitoring:4317"}}
