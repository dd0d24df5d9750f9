# Alert rules for MetaStore. They expect the members in a job called `metastore`.
#
# `runbook_url` is a page of this repository: put the address of your copy before it.
# alerts_test.yaml shows for each rule when it fires:  promtool test rules alerts_test.yaml
groups:
  - name: metastore
    rules:
      - alert: MetaStoreMemberDown
        expr: up{job="metastore"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook_url: docs/repair.md#what-repairs-itself

      - alert: MetaStoreMemberDisconnected
        expr: metastore_members_connected{job="metastore"} < metastore_members{job="metastore"} - 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no connection to another member"
          runbook_url: docs/repair.md#lost-quorum

      - alert: MetaStoreNoLeader
        expr: etcd_server_has_leader{job="metastore"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no leader, and accepts no writes"
          runbook_url: docs/repair.md#lost-quorum

      - alert: MetaStoreLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="metastore"}[15m]) >= 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gets another leader again and again"
          runbook_url: docs/operations/slow-disk.md#leader-changes

      - alert: MetaStoreMemberBehind
        expr: >
          max by (job) (etcd_server_proposals_committed_total{job="metastore"})
          - on (job) group_right () etcd_server_proposals_applied_total{job="metastore"} > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not catch up with the others"
          runbook_url: docs/operations/slow-disk.md

      - alert: MetaStoreStandbyLags
        # A standby that has not reached a leader since its startup does not know the age of its data.
        expr: >
          metastore_is_standby{job="metastore"} == 1
          unless metastore_standby_data_age_milliseconds{job="metastore"} < 10 * 1000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lags by more than 10 s, which a recovery would lose"
          runbook_url: docs/operations/regions.md#standbys

      - alert: MetaStoreSlowDisk
        expr: >
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "one sync in a hundred takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          runbook_url: docs/operations/slow-disk.md

      - alert: MetaStoreSlowRequests
        expr: >
          histogram_quantile(0.99, sum by (job, instance, grpc_method, le) (
            rate(grpc_server_handling_seconds_bucket{job="metastore", grpc_type="unary",
              grpc_method!~"Lock|Campaign|ClientList|RegionStatus|MemberSetups|Recover|UpgradeStatus|UpgradeFinalize"}[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "one {{ $labels.grpc_method }} in a hundred takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          runbook_url: docs/operations/slow-disk.md#slow-requests

      - alert: MetaStoreFailedRequests
        expr: >
          sum by (job, instance) (rate(grpc_server_handled_total{job="metastore",
            grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{job="metastore"}[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail"
          runbook_url: docs/operations/monitoring.md#failed-requests

      - alert: MetaStoreSpaceLow
        expr: >
          etcd_mvcc_db_total_size_in_bytes{job="metastore"}
          / (etcd_server_quota_backend_bytes{job="metastore"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the quota is used on {{ $labels.instance }}"
          runbook_url: docs/operations/out-of-space.md#remove-history

      - alert: MetaStoreNoSpace
        expr: max by (job) (etcd_debugging_server_alarms{job="metastore", alarm_type="NOSPACE"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "the alarm NOSPACE is active: writes are refused"
          runbook_url: docs/operations/out-of-space.md

      - alert: MetaStoreCorrupt
        expr: max by (job) (etcd_debugging_server_alarms{job="metastore", alarm_type="CORRUPT"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "the alarm CORRUPT is active: a member has other data than the others"
          runbook_url: docs/repair.md#a-member-differs

      - alert: MetaStoreKeyspaceSpaceLow
        expr: >
          max by (job, keyspace) (metastore_keyspace_size_bytes{job="metastore"}
          / (metastore_keyspace_quota_bytes{job="metastore"} > 0)) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the keyspace {{ $labels.keyspace }} uses {{ $value | humanizePercentage }} of its quota"
          runbook_url: docs/keyspaces.md#a-full-tenant

      - alert: MetaStoreKeyspaceAlarm
        expr: max by (job, keyspace, alarm_type) (metastore_keyspace_alarms{job="metastore", alarm_type=~"NOSPACE|CORRUPT"}) == 1
        # `migrate` clears the alarm of its copy at once.
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the keyspace {{ $labels.keyspace }} has the alarm {{ $labels.alarm_type }}: its writes are refused"
          runbook_url: docs/operations/monitoring.md#tenants

      - alert: MetaStoreFilesDamaged
        # A file that is not replaced is counted only once.
        expr: >-
          increase(metastore_damaged_files_total{job="metastore"}[1h]) > 0
          or metastore_damaged_files_total{job="metastore"} > metastore_rewritten_files_total{job="metastore"}
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damaged files"
          runbook_url: docs/operations/monitoring.md#repairs

      - alert: MetaStoreMemberRepaired
        expr: max by (job, member, cause) (metastore_repairs_last_day{job="metastore", cause!="requested"}) > 0
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.member }} has needed a repair within the last day: {{ $labels.cause }}"
          runbook_url: docs/operations/monitoring.md#repairs

      - alert: MetaStoreRepairWaits
        # The reason changes while a member waits, which must not restart the time.
        expr: max by (job, instance) (metastore_repair_waiting{job="metastore"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} still waits for its repair"
          runbook_url: docs/operations/monitoring.md#repairs

      - alert: MetaStoreRepairNeedsOperator
        expr: metastore_repair_needs_operator{job="metastore"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports a fault that only an operator may repair"
          runbook_url: docs/operations/monitoring.md#repairs

      - alert: MetaStoreFilesLow
        expr: os_fd_used{job="metastore"} / os_fd_limit{job="metastore"} > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of the files open that it may open"
          runbook_url: docs/operations/install.md#open-files

      - alert: MetaStoreRefusals
        expr: sum by (job, instance, limit) (rate(metastore_refused_total{job="metastore"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses clients above the limit {{ $labels.limit }}"
          runbook_url: docs/configuration.md#metastore-limits

      - alert: MetaStoreBackupsFail
        expr: sum by (job, instance) (increase(metastore_backups_total{job="metastore", result="failed"}[10m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write its scheduled backups"
          runbook_url: docs/operations/backup.md#the-store

      - alert: MetaStoreBackupsStopped
        # A writer with release 0.4.0 reports no id of its store.
        # The second part finds members that have the same address, but not the same store.
        expr: >
          max by (job, store) (metastore_backup_writer{job="metastore"}) == 0
          or min by (job, store) (
            max by (job, store, store_id) (metastore_backup_writer{job="metastore", store_id!=""}) == 0
            unless on (job, store) metastore_backup_writer{job="metastore", store_id=""} == 1)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.store }}no member writes backups to the store {{ . }}: the leader lacks it{{ else }}a member misspells backup-store{{ end }}"
          runbook_url: docs/operations/backup.md#the-store

      - alert: MetaStoreKeyspaceBackupOld
        # Without increments, a backup is due only once a day.
        expr: >
          max by (job, keyspace) (
            time() - metastore_keyspace_backup_last_success_timestamp_seconds{job="metastore"} > 25 * 3600
            or (time() - metastore_keyspace_backup_last_success_timestamp_seconds{job="metastore"} > 3600
              and on (job, instance) metastore_backups_total{job="metastore", kind="increment"} > 0))
        labels: { severity: warning }
        annotations:
          summary: "the backups of the keyspace {{ $labels.keyspace }} are {{ $value | humanizeDuration }} behind"
          runbook_url: docs/operations/backup.md#the-age-of-backups

      - alert: MetaStoreWatchersBehind
        expr: etcd_debugging_mvcc_slow_watcher_total{job="metastore"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} watch streams of {{ $labels.instance }} are behind"
          runbook_url: docs/operations/monitoring.md#slow-watchers

      - alert: MetaStoreSnapshotsFail
        expr: increase(metastore_snapshot_failures_total{job="metastore"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot save its state, and its log grows"
          runbook_url: docs/operations/monitoring.md#failed-snapshots

      - alert: MetaStoreMemoryLow
        expr: metastore_data_memory_bytes{job="metastore"} > 0.6 * metastore_data_memory_max_bytes{job="metastore"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The data of {{ $labels.instance }} is outgrowing its memory"
          runbook_url: docs/operations/engine.md

      - alert: MetaStoreEngineStopped
        expr: metastore_engine_writes_stopped{job="metastore"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "RocksDB takes no writes on {{ $labels.instance }}"
          runbook_url: docs/operations/slow-disk.md#rocksdb

      - alert: MetaStorePanic
        expr: increase(metastore_panics_total{job="metastore"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "a defect has ended a request or a task of {{ $labels.instance }}"
          runbook_url: docs/operations/monitoring.md#panics

      - alert: MetaStoreCertificateExpires
        expr: >
          metastore_certificate_expiry_timestamp_seconds{job="metastore"} - time()
          <= ignoring (flag) group_left () metastore_certificate_warning_seconds{job="metastore"}
        labels: { severity: warning }
        annotations:
          summary: "a certificate of --{{ $labels.flag }} on {{ $labels.instance }} expires soon, or has expired"
          runbook_url: docs/security.md#replace-certificates

      - alert: MetaStoreTlsReloadFailed
        expr: metastore_tls_reload_failed{job="metastore"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the files of --{{ $labels.flag }}, and would not return after a restart"
          runbook_url: docs/security.md#replace-certificates
