# The values whose effects checkOptions checks. createNamespace creates what they refer to.
auth: {rootSecret: root}
console: {enabled: true}
audit: {enabled: true}
zones: {spread: preferred}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1234
  runAsGroup: 1234
  fsGroup: 1234
  seccompProfile: {type: RuntimeDefault}
members:
  serviceAccountName: store
  env: {ETCD_LOG_OUTPUTS: "stderr,/logs/$(ETCD_NAME).log"}
  extraVolumes: [{name: logs, persistentVolumeClaim: {claimName: logs}}]
  extraVolumeMounts: [{name: logs, mountPath: /logs}]
