# Watch-hubs need no Service. They register with the consensus nodes, which send their addresses to
# the proxies.
apiVersion: apps/v1
kind: Deployment
metadata: {name: watch-hub}
spec:
  selector: {matchLabels: {app: watch-hub}}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {app: watch-hub}
    spec:
      terminationGracePeriodSeconds: 30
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
          labelSelector: {matchLabels: {app: watch-hub}}
      containers:
        - name: watch-hub
          image: holdfast/watch-hub:dev
          env:
            - name: ETCD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: GOMEMLIMIT, value: 900MiB} # collect garbage before reaching the memory limit
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: ETCD_LISTEN_PEER_URLS, value: "https://0.0.0.0:2380"}
            # Proxies connect to this address. The pod's name does not resolve from other pods.
            - {name: HOLDFAST_ADVERTISE_PEER_URLS, value: "https://$(POD_IP):2380"}
            - {name: HOLDFAST_NATS_URL, value: "tls://nats:4222"}
            - {name: HOLDFAST_CONSENSUS_ENDPOINTS, value: "https://consensus-0.consensus:2380,https://consensus-1.consensus:2380,https://consensus-2.consensus:2380"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:9100"}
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
            - {name: metrics, containerPort: 9100}
          readinessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 3
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: watch-hub-tls, defaultMode: 0440}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: watch-hub}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: watch-hub}
  minReplicas: 2
  maxReplicas: 10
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
metadata: {name: watch-hub}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: watch-hub}}
