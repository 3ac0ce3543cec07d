# Restores a snapshot into one member's volume. This file is not part of kustomization.yaml. To
# replace all stored data with saved.db:
#
#   IMAGE=$(kubectl -n holdfast get statefulset consensus -o jsonpath='{.spec.template.spec.containers[0].image}')
#   kubectl -n holdfast delete statefulset consensus --cascade=foreground    # its volumes are kept
#   for i in 0 1 2; do
#     sed -e "s/MEMBER/consensus-$i/" -e "s#holdfast/consensus-node:dev#$IMAGE#" deploy/kubernetes/restore.yaml | kubectl apply -f -
#     until kubectl -n holdfast exec -i restore-consensus-$i -c file -- sh -c 'cat >/file/part && mv /file/part /file/saved.db' <saved.db; do sleep 1; done
#     kubectl -n holdfast wait --for=jsonpath='{.status.phase}'=Succeeded --timeout=1h pod/restore-consensus-$i
#     kubectl -n holdfast delete pod restore-consensus-$i
#   done
#
# Then set ETCD_DATA_DIR to /data/restored and ETCD_INITIAL_CLUSTER_TOKEN to restored in
# consensus.yaml, and apply all manifests again. The other services restart when they meet the restored
# cluster. Each later restore needs a new directory and a new token.
apiVersion: v1
kind: Pod
metadata: {name: restore-MEMBER, namespace: holdfast}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    - name: file
      image: busybox:1.37
      command: [sh, -c, "until [ -e /file/saved.db ]; do sleep 1; done"]
      securityContext: &least
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts: [{name: file, mountPath: /file}]
  containers:
    - name: restore
      image: holdfast/consensus-node:dev
      args:
        - snapshot
        - restore
        - /file/saved.db
        - --data-dir=/data/restored
        - --initial-cluster-token=restored
        - --name=MEMBER
        - --initial-advertise-peer-urls=https://MEMBER.consensus:2380
        - --initial-cluster=consensus-0=https://consensus-0.consensus:2380,consensus-1=https://consensus-1.consensus:2380,consensus-2=https://consensus-2.consensus:2380
      securityContext: *least
      volumeMounts:
        - {name: file, mountPath: /file}
        - {name: data, mountPath: /data}
  volumes:
    - {name: file, emptyDir: {}}
    - {name: data, persistentVolumeClaim: {claimName: data-MEMBER}}
