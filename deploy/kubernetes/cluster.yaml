# Three members for the namespace `example`: the chart in deploy/helm without its hooks. docs/operations/helm.md says how to resize them.
# helm template example deploy/helm --namespace example --no-hooks
---
# Source: metastore/templates/network-policy.yaml
# Whoever reaches a peer port without TLS can act as a member, and needs no password.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: example-metastore-peer-port
  labels:
    app.kubernetes.io/name: "metastore"
    app.kubernetes.io/instance: "example"
spec:
  podSelector:
    matchLabels: { app: "example-metastore" }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app: "example-metastore" }
      ports:
        - { port: 2380 }
    # All other ports stay open, for tenants and sidecars too. A network plugin without `endPort` opens the first of each range.
    - ports:
        - { port: 1, endPort: 2378 }
        - { port: 2379 }
        - { port: 2381, endPort: 65535 }
---
# Source: metastore/templates/services.yaml
# Maintenance of nodes takes one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "example-metastore"
  labels:
    app.kubernetes.io/name: "metastore"
    app.kubernetes.io/instance: "example"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: "example-metastore" }
---
# Source: metastore/templates/services.yaml
# For clients: any member that is ready.
apiVersion: v1
kind: Service
metadata:
  name: "example-metastore"
  labels:
    app.kubernetes.io/name: "metastore"
    app.kubernetes.io/instance: "example"
spec:
  selector: { app: "example-metastore" }
  ports:
    - { name: client, port: 2379 }
---
# Source: metastore/templates/services.yaml
# For the members: the address of each, also before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: example-metastore-members
  labels:
    app.kubernetes.io/name: "metastore"
    app.kubernetes.io/instance: "example"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: "example-metastore" }
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
    - { name: metrics, port: 2381 }
---
# Source: metastore/templates/members.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "example-metastore"
  labels:
    app.kubernetes.io/name: "metastore"
    app.kubernetes.io/instance: "example"
  annotations:
    checksum/pod: "bd0b2ad94d5d00a4bdd69c3fcaae00873c570b3e8925d50276a8fdbae906a66e"
spec:
  serviceName: example-metastore-members
  replicas: 3
  # A new cluster forms only when all of its pods run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: "example-metastore" }
  template:
    metadata:
      labels:
        app: example-metastore
        app.kubernetes.io/instance: example
        app.kubernetes.io/name: metastore
    spec:
      automountServiceAccountToken: false
      # Services with names such as `etcd` would become variables, which a member reads as settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: "example-metastore" }
      terminationGracePeriodSeconds: 90
      containers:
        - name: metastore
          image: "metastore:latest"
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command:
            - metastore
            - --name=$(POD)
            - --data-dir=/var/lib/metastore/data
            - --initial-advertise-peer-urls=http://$(POD).example-metastore-members.example.svc:2380
            - --initial-cluster=example-metastore-0=http://example-metastore-0.example-metastore-members.example.svc:2380,example-metastore-1=http://example-metastore-1.example-metastore-members.example.svc:2380,example-metastore-2=http://example-metastore-2.example-metastore-members.example.svc:2380
            - --initial-cluster-token=example-metastore.example
            - --initial-cluster-state=auto
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD).example-metastore-members.example.svc:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - "--auto-compaction-retention=1h"
            - "--host-whitelist=*,example-metastore,example-metastore.example,example-metastore.example.svc,example-metastore.example.svc.cluster.local,example-metastore-members,example-metastore-members.example,example-metastore-members.example.svc,example-metastore-members.example.svc.cluster.local,$(POD).example-metastore-members,$(POD).example-metastore-members.example,$(POD).example-metastore-members.example.svc,$(POD).example-metastore-members.example.svc.cluster.local"
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # Four hours: a startup may have to install a large snapshot, and each restart would begin that again.
          startupProbe: { httpGet: { path: /livez, port: metrics }, periodSeconds: 5, failureThreshold: 2880 }
          livenessProbe: { httpGet: { path: /livez, port: metrics }, periodSeconds: 10, timeoutSeconds: 15, failureThreshold: 8 }
          readinessProbe: { httpGet: { path: /readyz, port: metrics }, periodSeconds: 5, timeoutSeconds: 15 }
          resources: {"limits":{"memory":"4Gi"},"requests":{"cpu":"1","memory":"4Gi"}}
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/metastore }
      volumes:
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: "10Gi" } }
