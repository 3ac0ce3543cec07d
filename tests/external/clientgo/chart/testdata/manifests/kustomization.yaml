# The plain manifests with the test's images, on one node with two CPUs.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../../../../../deploy/kubernetes]
images:
  - {name: holdfast/consensus-node, newTag: test}
  - {name: holdfast/proxy, newTag: test}
  - {name: holdfast/watch-hub, newTag: test}
  - {name: holdfast/lease-service, newTag: test}
  - {name: nats, newName: holdfast/nats, newTag: test}
patches:
  - target: {kind: Deployment|StatefulSet}
    patch: |
      - {op: replace, path: /spec/template/spec/containers/0/resources/requests/cpu, value: 40m}
  - target: {kind: StatefulSet, name: consensus}
    patch: |
      - {op: remove, path: /spec/template/spec/affinity}
