# The client-facing proxies. A Service balances connections, not requests, so each client is asked
# to reconnect periodically. Pods added by the autoscaler then get their share of the load.
apiVersion: v1
kind: Service
metadata: {name: holdfast, labels: {app: proxy}}
spec:
  selector: {app: proxy}
  ports:
    - {name: clients, port: 2379}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy}
spec:
  selector: {matchLabels: {app: proxy}}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {app: proxy}
    spec:
      # The preStop sleep, plus --drain-timeout, plus a margin.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: proxy}}
      containers:
        - name: proxy
          image: holdfast/proxy:dev
          env:
            - name: ETCD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: GOMEMLIMIT, value: 900MiB} # collect garbage before reaching the memory limit
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "https://0.0.0.0:2379"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "https://holdfast.holdfast.svc:2379"}
            - {name: ETCD_METRICS, value: extensive}
            - {name: HOLDFAST_DRAIN_TIMEOUT, value: 20s}
            - {name: HOLDFAST_MAX_CONNECTION_AGE, value: 5m}
            - {name: HOLDFAST_CONSENSUS_ENDPOINTS, value: "https://consensus-0.consensus:2380,https://consensus-1.consensus:2380,https://consensus-2.consensus:2380"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:9100"}
            - {name: ETCD_CERT_FILE, value: /tls/server.crt}
            - {name: ETCD_KEY_FILE, value: /tls/server.key}
            - {name: ETCD_TRUSTED_CA_FILE, value: /tls/client-ca.crt}
            - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
            - {name: ETCD_PEER_CERT_FILE, value: /tls/peer.crt}
            - {name: ETCD_PEER_KEY_FILE, value: /tls/peer.key}
            - {name: ETCD_PEER_TRUSTED_CA_FILE, value: /tls/peer-ca.crt}
            - {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
            # Watch-hubs and lease-services are dialed by pod IP, so verify this name instead.
            - {name: HOLDFAST_PEER_SERVER_NAME, value: peer.holdfast.internal}
          ports:
            - {name: clients, containerPort: 2379}
            - {name: metrics, containerPort: 9100}
          lifecycle:
            # A pod is removed from the Service concurrently with its termination, not before it.
            preStop: {sleep: {seconds: 5}}
          readinessProbe:
            # Use a serializable check. Otherwise no proxy would be ready without a quorum, and
            # serializable reads would fail too.
            httpGet: {path: "/health?serializable=true&exclude=NOSPACE&exclude=CORRUPT", port: metrics}
            periodSeconds: 3
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /version, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: proxy-tls, defaultMode: 0440}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: proxy}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: proxy}
  minReplicas: 2
  maxReplicas: 20
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
  behavior:
    # Scale down slowly, because the clients of each removed pod must reconnect.
    scaleDown:
      stabilizationWindowSeconds: 300
      policies: [{type: Pods, value: 1, periodSeconds: 60}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: proxy}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: proxy}}
