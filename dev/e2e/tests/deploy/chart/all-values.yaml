# The values that add something to a rendering, with texts that YAML would misread without quotes.
replicas: 1
imagePullPolicy: Never
imagePullSecrets: [{ name: registry }]
flags:
  engine: rocksdb
  backup-store: /mnt/backups
  quota-backend-bytes: 8589934592
  log-rotation-config-json: '{"maxsize": 100}'
  auto-compaction-retention: null
env: [{ name: AWS_REGION, value: "no: #1" }]
envFrom: [{ secretRef: { name: bucket } }]
volumes: [{ name: backups, persistentVolumeClaim: { claimName: backups } }]
volumeMounts: [{ name: backups, mountPath: /mnt/backups }]
storage: { size: 1.5Gi, class: "1" }
certManager: { enabled: true }
clusterDomain: example.test
auth: { rootPassword: { secret: "true", key: root } }
restore: { from: "/mnt/restore/a: b.db", claim: "2026", flags: { bump-revision: 2000000000 } }
serviceMonitor: { enabled: true, labels: { release: "1" }, interval: 15s }
alerts: { enabled: true, labels: { release: "1" }, runbookBaseUrl: "https://example.test/" }
nodeSelector: { ssd: "true" }
tolerations: [{ key: dedicated, operator: Exists }]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{ matchExpressions: [{ key: ssd, operator: Exists }] }]
topologySpreadConstraints: [{ maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule }]
priorityClassName: system-cluster-critical
podLabels: { tier: "0" }
podAnnotations: { note: "a: {{ b }}\nc" }
serviceAccountName: default
podSecurityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
hooks: { podAnnotations: { inject: "false" }, resources: { requests: { cpu: 1m } } }
