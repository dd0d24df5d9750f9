# A single member with the address 10.0.0.1, with TLS for clients and members, limits, and an audit log.
#
# Production also needs three members and backups: combine it with the addresses of cluster/m1.yaml, and see
# docs/operations/backup.md. metastore.yaml explains all settings, and docs/security.md the steps to users and certificates.

name: m1
data-dir: /var/lib/metastore/data

listen-client-urls: https://10.0.0.1:2379
advertise-client-urls: https://10.0.0.1:2379
listen-peer-urls: https://10.0.0.1:2380
initial-advertise-peer-urls: https://10.0.0.1:2380
initial-cluster: m1=https://10.0.0.1:2380
initial-cluster-token: production

# Clients and members show certificates, of different authorities: a client is no member. Changed files are
# used without a restart.
client-transport-security:
  cert-file: /etc/metastore/pki/server.crt
  key-file: /etc/metastore/pki/server.key
  trusted-ca-file: /etc/metastore/pki/clients-ca.crt
  client-cert-auth: true
peer-transport-security:
  cert-file: /etc/metastore/pki/peer.crt
  key-file: /etc/metastore/pki/peer.key
  trusted-ca-file: /etc/metastore/pki/members-ca.crt
  client-cert-auth: true

# Health and metrics for Prometheus and load balancers, which have no certificates.
listen-metrics-urls: http://10.0.0.1:2381

# 8 GiB of data. The memory of the machine must be larger: see docs/operations/sizing.md.
quota-backend-bytes: 8GiB
auto-compaction-retention: 8h

# One user must not use up what all need.
max-user-requests-per-second: 5000

# Who changed what. A reload changes the level.
audit-log: /var/lib/metastore/audit.log
audit-log-level: write
audit-log-kept-for: 2160h # 90 days
audit-log-keep: 50 # 5 GB

# For systemd, which writes it to the journal, and programs that read it there.
log-format: json
log-level: info
