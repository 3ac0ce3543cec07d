# The consensus nodes, which are the only stateful service. To add a member, which needs its own
# Kubernetes node:
#   1. etcdctl member add consensus-3 --learner --peer-urls https://consensus-3.consensus:2380
#   2. In one apply, append it to ETCD_INITIAL_CLUSTER, set ETCD_INITIAL_CLUSTER_STATE to
#      existing, and set replicas to 4.
#   3. etcdctl member promote ID, which fails until the member has caught up.
#
# To remove that member:
#   1. etcdctl member remove ID. Without this step the member still counts toward the quorum,
#      and draining one more node loses the quorum.
#   2. In one apply, remove it from ETCD_INITIAL_CLUSTER and set replicas to 3.
#   3. kubectl delete pvc data-consensus-3, because a removed member cannot rejoin with its data.
#
# To replace a member whose data is damaged, for example consensus-1:
#   1. etcdctl member remove ID
#   2. etcdctl member add consensus-1 --learner --peer-urls https://consensus-1.consensus:2380
#   3. Set ETCD_INITIAL_CLUSTER_STATE to existing and apply. Keep the member list and replicas.
#   4. kubectl delete --wait=false pvc data-consensus-1
#   5. kubectl delete pod consensus-1
#   6. etcdctl member promote ID, with the new member's ID.
apiVersion: v1
kind: Service
metadata: {name: consensus, labels: {app: consensus}}
spec:
  clusterIP: None
  # Members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: consensus}
  ports:
    - {name: peer, port: 2380}
    - {name: admin, port: 2381}
    - {name: metrics, port: 9100}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: consensus}
spec:
  serviceName: consensus
  replicas: 3
  # Start all pods together, because a single member never becomes ready.
  podManagementPolicy: Parallel
  # A rolling update would stop the last pod even while another is down, and lose the quorum. With
  # OnDelete, an apply leaves running pods unchanged. Delete them one at a time, each once `kubectl
  # get pods` shows all three as ready.
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: consensus}}
  template:
    metadata:
      labels: {app: consensus}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: consensus}}
      containers:
        - name: consensus-node
          image: holdfast/consensus-node:dev
          env:
            - name: ETCD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: GOMEMLIMIT, value: 3GiB} # collect garbage before reaching the memory limit
            - {name: ETCD_DATA_DIR, value: /data/holdfast}
            - {name: ETCD_LISTEN_PEER_URLS, value: "https://0.0.0.0:2380"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "https://$(ETCD_NAME).consensus:2380"}
            - {name: ETCD_INITIAL_CLUSTER, value: "consensus-0=https://consensus-0.consensus:2380,consensus-1=https://consensus-1.consensus:2380,consensus-2=https://consensus-2.consensus:2380"}
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: new}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: holdfast-kubernetes}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "https://holdfast.holdfast.svc:2379"}
            - {name: HOLDFAST_LISTEN_ADMIN_URLS, value: "https://0.0.0.0:2381"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:9100"}
            - {name: HOLDFAST_NATS_URL, value: "tls://nats:4222"}
            - {name: ETCD_CERT_FILE, value: /tls/server.crt}
            - {name: ETCD_KEY_FILE, value: /tls/server.key}
            - {name: ETCD_TRUSTED_CA_FILE, value: /tls/client-ca.crt}
            - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
            - {name: ETCD_PEER_CERT_FILE, value: /tls/peer.crt}
            - {name: ETCD_PEER_KEY_FILE, value: /tls/peer.key}
            - {name: ETCD_PEER_TRUSTED_CA_FILE, value: /tls/peer-ca.crt}
            - {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
            # A certificate cannot list the IP addresses of the pods that call.
            - {name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
            - {name: HOLDFAST_NATS_CA_FILE, value: /tls/nats-ca.crt}
            - {name: HOLDFAST_NATS_CERT_FILE, value: /tls/nats.crt}
            - {name: HOLDFAST_NATS_KEY_FILE, value: /tls/nats.key}
          ports:
            - {name: peer, containerPort: 2380}
            - {name: admin, containerPort: 2381}
            - {name: metrics, containerPort: 9100}
          # Readiness requires a linearizable read. Liveness requires only an HTTP response, because
          # without a quorum no member is ready and restarting them all would not help.
          startupProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: consensus-node-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 16Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: consensus}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: consensus}}
