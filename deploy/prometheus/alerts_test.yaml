# Shows for each rule of alerts.yaml when it fires, and that it is quiet a minute earlier and for the other member.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a member that does not answer for two minutes
    interval: 1m
    input_series:
      - { series: 'up{job="metastore", instance="m1"}', values: "1 0 0 0" }
      - { series: 'up{job="metastore", instance="m2"}', values: "1 1 1 1" }
    alert_rule_test:
      - { alertname: MetaStoreMemberDown, eval_time: 2m, exp_alerts: [] }
      - alertname: MetaStoreMemberDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 does not answer"
              runbook_url: docs/repair.md#what-repairs-itself

  - name: m1 reaches one of two others, m2 reaches both
    interval: 1m
    input_series:
      - { series: 'metastore_members{job="metastore", instance="m1"}', values: 3x9 }
      - { series: 'metastore_members_connected{job="metastore", instance="m1"}', values: "2 1x8" }
      - { series: 'metastore_members{job="metastore", instance="m2"}', values: 3x9 }
      - { series: 'metastore_members_connected{job="metastore", instance="m2"}', values: 2x9 }
    alert_rule_test:
      - { alertname: MetaStoreMemberDisconnected, eval_time: 5m, exp_alerts: [] }
      - alertname: MetaStoreMemberDisconnected
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 has no connection to another member"
              runbook_url: docs/repair.md#lost-quorum

  - name: an election is quiet, a lost quorum is not
    interval: 1m
    input_series:
      - { series: 'etcd_server_has_leader{job="metastore", instance="m1"}', values: "1 0 1 0 0 0" }
    alert_rule_test:
      - { alertname: MetaStoreNoLeader, eval_time: 3m, exp_alerts: [] }
      - alertname: MetaStoreNoLeader
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 has no leader, and accepts no writes"
              runbook_url: docs/repair.md#lost-quorum

  - name: a standby that is cut off, one that has never reached a leader, one that keeps up, and a voter
    interval: 1m
    input_series:
      - { series: 'metastore_is_standby{job="metastore", instance="m1"}', values: "1x5" }
      - { series: 'metastore_standby_data_age_milliseconds{job="metastore", instance="m1"}', values: "300+60000x5" }
      - { series: 'metastore_is_standby{job="metastore", instance="m2"}', values: "_ 1x4" }
      - { series: 'metastore_is_standby{job="metastore", instance="m3"}', values: "1x5" }
      - { series: 'metastore_standby_data_age_milliseconds{job="metastore", instance="m3"}', values: "300x5" }
      - { series: 'metastore_is_standby{job="metastore", instance="m4"}', values: "0x5" }
    alert_rule_test:
      - { alertname: MetaStoreStandbyLags, eval_time: 1m, exp_alerts: [] }
      - alertname: MetaStoreStandbyLags
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 lags by more than 10 s, which a recovery would lose"
              runbook_url: docs/operations/regions.md#standbys
          - exp_labels: { severity: warning, job: metastore, instance: m2 }
            exp_annotations:
              summary: "m2 lags by more than 10 s, which a recovery would lose"
              runbook_url: docs/operations/regions.md#standbys

  - name: one change a minute, and a single one on m2
    interval: 1m
    input_series:
      - { series: 'etcd_server_leader_changes_seen_total{job="metastore", instance="m1"}', values: "1+1x20" }
      - { series: 'etcd_server_leader_changes_seen_total{job="metastore", instance="m2"}', values: "1x9 2x10" }
    alert_rule_test:
      - { alertname: MetaStoreLeaderChanges, eval_time: 4m, exp_alerts: [] }
      - alertname: MetaStoreLeaderChanges
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 gets another leader again and again"
              runbook_url: docs/operations/slow-disk.md#leader-changes

  - name: m1 stands still while m2 goes on
    interval: 1m
    input_series:
      - { series: 'etcd_server_proposals_committed_total{job="metastore", instance="m1"}', values: "0+5000x20" }
      - { series: 'etcd_server_proposals_applied_total{job="metastore", instance="m2"}', values: "0+5000x20" }
      - { series: 'etcd_server_proposals_applied_total{job="metastore", instance="m1"}', values: 0x20 }
    alert_rule_test:
      - { alertname: MetaStoreMemberBehind, eval_time: 12m, exp_alerts: [] }
      - alertname: MetaStoreMemberBehind
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 does not catch up with the others"
              runbook_url: docs/operations/slow-disk.md

  - name: syncs of m1 take 128 to 256 ms, those of m2 less than 2 ms
    interval: 1m
    input_series:
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore", instance="m1", le="0.128"}', values: 0x20 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore", instance="m1", le="0.256"}', values: "0+100x20" }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore", instance="m1", le="+Inf"}', values: "0+100x20" }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore", instance="m2", le="0.002"}', values: "0+100x20" }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore", instance="m2", le="+Inf"}', values: "0+100x20" }
    alert_rule_test:
      - { alertname: MetaStoreSlowDisk, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreSlowDisk
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "one sync in a hundred takes 254.7ms on m1"
              runbook_url: docs/operations/slow-disk.md

  - name: ranges take up to a second, puts up to 5 ms, and long watches do not count
    interval: 1m
    input_series:
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Range", le="0.5"}', values: 0x20 }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Range", le="1"}', values: "0+100x20" }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Range", le="+Inf"}', values: "0+100x20" }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Put", le="0.005"}', values: "0+100x20" }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Put", le="+Inf"}', values: "0+100x20" }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Lock", le="10"}', values: 0x20 }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="unary", grpc_method="Lock", le="+Inf"}', values: "0+100x20" }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="bidi_stream", grpc_method="Watch", le="10"}', values: 0x20 }
      - { series: 'grpc_server_handling_seconds_bucket{job="metastore", instance="m1", grpc_type="bidi_stream", grpc_method="Watch", le="+Inf"}', values: "0+100x20" }
    alert_rule_test:
      - { alertname: MetaStoreSlowRequests, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreSlowRequests
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1, grpc_method: Range }
            exp_annotations:
              summary: "one Range in a hundred takes 995ms on m1"
              runbook_url: docs/operations/slow-disk.md#slow-requests

  - name: a tenth fails on m1. On m2 clients end their watches, which is no failure
    interval: 1m
    input_series:
      - { series: 'grpc_server_handled_total{job="metastore", instance="m1", grpc_code="OK"}', values: "0+90x20" }
      - { series: 'grpc_server_handled_total{job="metastore", instance="m1", grpc_code="Unavailable"}', values: "0+10x20" }
      - { series: 'grpc_server_handled_total{job="metastore", instance="m2", grpc_code="OK"}', values: "0+90x20" }
      - { series: 'grpc_server_handled_total{job="metastore", instance="m2", grpc_code="Canceled"}', values: "0+10x20" }
    alert_rule_test:
      - { alertname: MetaStoreFailedRequests, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreFailedRequests
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "10% of the requests to m1 fail"
              runbook_url: docs/operations/monitoring.md#failed-requests

  - name: m1 has used nine tenths, m2 has no quota
    interval: 1m
    input_series:
      - { series: 'etcd_mvcc_db_total_size_in_bytes{job="metastore", instance="m1"}', values: 900x20 }
      - { series: 'etcd_server_quota_backend_bytes{job="metastore", instance="m1"}', values: 1000x20 }
      - { series: 'etcd_mvcc_db_total_size_in_bytes{job="metastore", instance="m2"}', values: 900x20 }
      - { series: 'etcd_server_quota_backend_bytes{job="metastore", instance="m2"}', values: 0x20 }
    alert_rule_test:
      - { alertname: MetaStoreSpaceLow, eval_time: 9m, exp_alerts: [] }
      - alertname: MetaStoreSpaceLow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "90% of the quota is used on m1"
              runbook_url: docs/operations/out-of-space.md#remove-history

  - name: the alarm is raised, and all members show it
    interval: 1m
    input_series:
      - { series: 'etcd_debugging_server_alarms{job="metastore", instance="m1", server_id="1f", alarm_type="NOSPACE"}', values: "_ 1 1" }
      - { series: 'etcd_debugging_server_alarms{job="metastore", instance="m2", server_id="1f", alarm_type="NOSPACE"}', values: "_ 1 1" }
    alert_rule_test:
      - { alertname: MetaStoreNoSpace, eval_time: 0m, exp_alerts: [] }
      - alertname: MetaStoreNoSpace
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: metastore }
            exp_annotations:
              summary: "the alarm NOSPACE is active: writes are refused"
              runbook_url: docs/operations/out-of-space.md

  - name: the same for the other alarm
    interval: 1m
    input_series:
      - { series: 'etcd_debugging_server_alarms{job="metastore", instance="m1", server_id="1f", alarm_type="CORRUPT"}', values: "_ 1 1" }
    alert_rule_test:
      - { alertname: MetaStoreCorrupt, eval_time: 0m, exp_alerts: [] }
      - alertname: MetaStoreCorrupt
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: metastore }
            exp_annotations:
              summary: "the alarm CORRUPT is active: a member has other data than the others"
              runbook_url: docs/repair.md#a-member-differs

  - name: shop has used nine tenths of its quota, blog a half, and wiki has none
    interval: 1m
    input_series:
      - { series: 'metastore_keyspace_size_bytes{job="metastore", instance="m1", keyspace="shop"}', values: "10 90x20" }
      - { series: 'metastore_keyspace_quota_bytes{job="metastore", instance="m1", keyspace="shop"}', values: "100x21" }
      - { series: 'metastore_keyspace_size_bytes{job="metastore", instance="m1", keyspace="blog"}', values: "50x21" }
      - { series: 'metastore_keyspace_quota_bytes{job="metastore", instance="m1", keyspace="blog"}', values: "100x21" }
      - { series: 'metastore_keyspace_size_bytes{job="metastore", instance="m1", keyspace="wiki"}', values: "90x21" }
      - { series: 'metastore_keyspace_quota_bytes{job="metastore", instance="m1", keyspace="wiki"}', values: "0x21" }
    alert_rule_test:
      - { alertname: MetaStoreKeyspaceSpaceLow, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreKeyspaceSpaceLow
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, keyspace: shop }
            exp_annotations:
              summary: "the keyspace shop uses 90% of its quota"
              runbook_url: docs/keyspaces.md#a-full-tenant

  - name: shop is full, and blog is the copy in a migration
    interval: 1m
    input_series:
      - { series: 'metastore_keyspace_alarms{job="metastore", instance="m1", keyspace="shop", alarm_type="NOSPACE"}', values: "_ 1 1" }
      - { series: 'metastore_keyspace_alarms{job="metastore", instance="m2", keyspace="shop", alarm_type="NOSPACE"}', values: "_ 1 1" }
      - { series: 'metastore_keyspace_alarms{job="metastore", instance="m1", keyspace="blog", alarm_type="FOLLOWING"}', values: "1 1 1" }
    alert_rule_test:
      - { alertname: MetaStoreKeyspaceAlarm, eval_time: 1m, exp_alerts: [] }
      - alertname: MetaStoreKeyspaceAlarm
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: metastore, keyspace: shop, alarm_type: NOSPACE }
            exp_annotations:
              summary: "the keyspace shop has the alarm NOSPACE: its writes are refused"
              runbook_url: docs/operations/monitoring.md#tenants

  - name: m1 has opened nine tenths, m2 a half
    interval: 1m
    input_series:
      - { series: 'os_fd_used{job="metastore", instance="m1"}', values: 900x20 }
      - { series: 'os_fd_limit{job="metastore", instance="m1"}', values: 1000x20 }
      - { series: 'os_fd_used{job="metastore", instance="m2"}', values: 500x20 }
      - { series: 'os_fd_limit{job="metastore", instance="m2"}', values: 1000x20 }
    alert_rule_test:
      - { alertname: MetaStoreFilesLow, eval_time: 9m, exp_alerts: [] }
      - alertname: MetaStoreFilesLow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 has 90% of the files open that it may open"
              runbook_url: docs/operations/install.md#open-files

  - name: m1 refuses leases all the time, m2 has refused some long ago
    interval: 1m
    input_series:
      - { series: 'metastore_refused_total{job="metastore", instance="m1", limit="leases"}', values: "0+5x20" }
      - { series: 'metastore_refused_total{job="metastore", instance="m2", limit="leases"}', values: 7x20 }
    alert_rule_test:
      - { alertname: MetaStoreRefusals, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreRefusals
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1, limit: leases }
            exp_annotations:
              summary: "m1 refuses clients above the limit leases"
              runbook_url: docs/configuration.md#metastore-limits

  - name: the store of the backups fails for m1, and has failed once for m2
    interval: 1m
    input_series:
      - { series: 'metastore_backups_total{job="metastore", instance="m1", kind="increment", result="failed"}', values: "0+6x20" }
      - { series: 'metastore_backups_total{job="metastore", instance="m2", kind="increment", result="failed"}', values: "0 1x20" }
      - { series: 'metastore_backups_total{job="metastore", instance="m2", kind="increment", result="written"}', values: "0+6x20" }
    alert_rule_test:
      - { alertname: MetaStoreBackupsFail, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreBackupsFail
        eval_time: 14m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 cannot write its scheduled backups"
              runbook_url: docs/operations/backup.md#the-store

  - name: the backups of shop have ended, those of blog go on, and m2 has missed the daily one of wiki
    interval: 1m
    input_series:
      - { series: 'metastore_keyspace_backup_last_success_timestamp_seconds{job="metastore", instance="m1", keyspace="shop"}', values: "0x70" }
      - { series: 'metastore_keyspace_backup_last_success_timestamp_seconds{job="metastore", instance="m1", keyspace="blog"}', values: "0+60x70" }
      - { series: 'metastore_backups_total{job="metastore", instance="m1", kind="increment", result="written"}', values: "0+6x70" }
      - { series: 'metastore_keyspace_backup_last_success_timestamp_seconds{job="metastore", instance="m2", keyspace="wiki"}', values: "-86400x70" }
      - { series: 'metastore_backups_total{job="metastore", instance="m2", kind="increment", result="written"}', values: "0x70" }
    alert_rule_test:
      - { alertname: MetaStoreKeyspaceBackupOld, eval_time: 60m, exp_alerts: [] }
      - alertname: MetaStoreKeyspaceBackupOld
        eval_time: 61m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, keyspace: shop }
            exp_annotations:
              summary: "the backups of the keyspace shop are 1h 1m 0s behind"
              runbook_url: docs/operations/backup.md#the-age-of-backups
          - exp_labels: { severity: warning, job: metastore, keyspace: wiki }
            exp_annotations:
              summary: "the backups of the keyspace wiki are 1d 1h 1m 0s behind"
              runbook_url: docs/operations/backup.md#the-age-of-backups

  - name: a member without a store leads, then one with another store, and then the first
    interval: 1m
    input_series:
      - { series: 'metastore_backup_writer{job="metastore", instance="m1", store="a"}', values: "1 0x29 1x30" }
      - { series: 'metastore_backup_writer{job="metastore", instance="m2", store="b"}', values: "_x15 1x15 stale" }
    alert_rule_test:
      - { alertname: MetaStoreBackupsStopped, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreBackupsStopped
        eval_time: 11m
        exp_alerts: &stopped
          - exp_labels: { severity: warning, job: metastore, store: a }
            exp_annotations:
              summary: "no member writes backups to the store a: the leader lacks it"
              runbook_url: docs/operations/backup.md#the-store
      - { alertname: MetaStoreBackupsStopped, eval_time: 29m, exp_alerts: *stopped }
      - { alertname: MetaStoreBackupsStopped, eval_time: 50m, exp_alerts: [] }

  - name: two members find different stores at one address, then the same, and then one of 0.4.0 leads
    interval: 1m
    input_series:
      - { series: 'metastore_backup_writer{job="metastore", instance="m1", store="a", store_id="1"}', values: "1x30 0x30" }
      - { series: 'metastore_backup_writer{job="metastore", instance="m2", store="a", store_id="2"}', values: "0x15 stale" }
      - { series: 'metastore_backup_writer{job="metastore", instance="m2", store="a", store_id="1"}', values: "_x16 0x45" }
      - { series: 'metastore_backup_writer{job="metastore", instance="m3", store="a"}', values: "0x30 1x30" }
    alert_rule_test:
      - { alertname: MetaStoreBackupsStopped, eval_time: 11m, exp_alerts: *stopped }
      - { alertname: MetaStoreBackupsStopped, eval_time: 29m, exp_alerts: [] }
      - { alertname: MetaStoreBackupsStopped, eval_time: 50m, exp_alerts: [] }

  - name: the only member misspells its store
    interval: 1m
    input_series:
      - { series: 'metastore_backup_writer{job="metastore", instance="m1"}', values: "0x15" }
    alert_rule_test:
      - alertname: MetaStoreBackupsStopped
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore }
            exp_annotations:
              summary: "a member misspells backup-store"
              runbook_url: docs/operations/backup.md#the-store

  - name: three clients of m1 read too slowly all the time, one of m2 for a while
    interval: 1m
    input_series:
      - { series: 'etcd_debugging_mvcc_slow_watcher_total{job="metastore", instance="m1"}', values: "0 3x20" }
      - { series: 'etcd_debugging_mvcc_slow_watcher_total{job="metastore", instance="m2"}', values: "0 1x5 0x20" }
    alert_rule_test:
      - { alertname: MetaStoreWatchersBehind, eval_time: 10m, exp_alerts: [] }
      - alertname: MetaStoreWatchersBehind
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "3 watch streams of m1 are behind"
              runbook_url: docs/operations/monitoring.md#slow-watchers

  - name: a snapshot of m1 fails, and m2 had a failure before
    interval: 1m
    input_series:
      - { series: 'metastore_snapshot_failures_total{job="metastore", instance="m1"}', values: "0x5 1x20" }
      - { series: 'metastore_snapshot_failures_total{job="metastore", instance="m2"}', values: 1x25 }
    alert_rule_test:
      - { alertname: MetaStoreSnapshotsFail, eval_time: 5m, exp_alerts: [] }
      - alertname: MetaStoreSnapshotsFail
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 cannot save its state, and its log grows"
              runbook_url: docs/operations/monitoring.md#failed-snapshots

  - name: the data of m1 stays large, and that of m2 is compacted
    interval: 1m
    input_series:
      - { series: 'metastore_data_memory_bytes{job="metastore", instance="m1"}', values: 61x6 }
      - { series: 'metastore_data_memory_bytes{job="metastore", instance="m2"}', values: "61x2 59x3" }
      - { series: 'metastore_data_memory_max_bytes{job="metastore", instance="m1"}', values: 100x6 }
      - { series: 'metastore_data_memory_max_bytes{job="metastore", instance="m2"}', values: 100x6 }
    alert_rule_test:
      - { alertname: MetaStoreMemoryLow, eval_time: 4m, exp_alerts: [] }
      - alertname: MetaStoreMemoryLow
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "The data of m1 is outgrowing its memory"
              runbook_url: docs/operations/engine.md

  - name: RocksDB of m1 stops for longer than a minute
    interval: 1m
    input_series:
      - { series: 'metastore_engine_writes_stopped{job="metastore", instance="m1"}', values: "0 1 1 1" }
      - { series: 'metastore_engine_writes_stopped{job="metastore", instance="m2"}', values: "0 1 0 1" }
    alert_rule_test:
      - { alertname: MetaStoreEngineStopped, eval_time: 1m, exp_alerts: [] }
      - alertname: MetaStoreEngineStopped
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: metastore, instance: m1 }
            exp_annotations:
              summary: "RocksDB takes no writes on m1"
              runbook_url: docs/operations/slow-disk.md#rocksdb

  - name: a request to m1 panics, and one to m2 did long ago
    interval: 1m
    input_series:
      - { series: 'metastore_panics_total{job="metastore", instance="m1"}', values: "0x5 1x20" }
      - { series: 'metastore_panics_total{job="metastore", instance="m2"}', values: 1x25 }
    alert_rule_test:
      - { alertname: MetaStorePanic, eval_time: 5m, exp_alerts: [] }
      - alertname: MetaStorePanic
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "a defect has ended a request or a task of m1"
              runbook_url: docs/operations/monitoring.md#panics

  - name: two members report the repair of m3, and an operator has rebuilt m2
    interval: 1m
    input_series:
      - { series: 'metastore_repairs_last_day{job="metastore", instance="m1", member="m3", cause="empty"}', values: "_ _ 1" }
      - { series: 'metastore_repairs_last_day{job="metastore", instance="m2", member="m3", cause="empty"}', values: "_ _ 1" }
      - { series: 'metastore_repairs_last_day{job="metastore", instance="m1", member="m2", cause="requested"}', values: "1 1 1" }
    alert_rule_test:
      - { alertname: MetaStoreMemberRepaired, eval_time: 1m, exp_alerts: [] }
      - alertname: MetaStoreMemberRepaired
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: info, job: metastore, member: m3, cause: empty }
            exp_annotations:
              summary: "m3 has needed a repair within the last day: empty"
              runbook_url: docs/operations/monitoring.md#repairs

  - name: m1 waits for one thing after another, and m2 only for a while
    interval: 1m
    input_series:
      - { series: 'metastore_repair_waiting{job="metastore", instance="m1", reason="quorum"}', values: "1x5 stale" }
      - { series: 'metastore_repair_waiting{job="metastore", instance="m1", reason="catch-up"}', values: "_x6 1x12" }
      - { series: 'metastore_repair_waiting{job="metastore", instance="m2", reason="catch-up"}', values: "1x5 stale" }
    alert_rule_test:
      - { alertname: MetaStoreRepairWaits, eval_time: 14m, exp_alerts: [] }
      - alertname: MetaStoreRepairWaits
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 still waits for its repair"
              runbook_url: docs/operations/monitoring.md#repairs

  - name: m1 waits for an operator
    interval: 1m
    input_series:
      - { series: 'metastore_repair_needs_operator{job="metastore", instance="m1"}', values: "0 1 1" }
      - { series: 'metastore_repair_needs_operator{job="metastore", instance="m2"}', values: "0 1 0" }
    alert_rule_test:
      - { alertname: MetaStoreRepairNeedsOperator, eval_time: 1m, exp_alerts: [] }
      - alertname: MetaStoreRepairNeedsOperator
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 reports a fault that only an operator may repair"
              runbook_url: docs/operations/monitoring.md#repairs

  - name: m1 replaces a damaged file, and m2 cannot
    interval: 1m
    input_series:
      - { series: 'metastore_damaged_files_total{job="metastore", instance="m1"}', values: "0 0 1x70" }
      - { series: 'metastore_rewritten_files_total{job="metastore", instance="m1"}', values: "0 0 1x70" }
      - { series: 'metastore_damaged_files_total{job="metastore", instance="m2"}', values: "0 0 1x70" }
      - { series: 'metastore_rewritten_files_total{job="metastore", instance="m2"}', values: "0 0 0x70" }
    alert_rule_test:
      - { alertname: MetaStoreFilesDamaged, eval_time: 1m, exp_alerts: [] }
      - alertname: MetaStoreFilesDamaged
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1 }
            exp_annotations:
              summary: "m1 has found damaged files"
              runbook_url: docs/operations/monitoring.md#repairs
          - exp_labels: { severity: warning, job: metastore, instance: m2 }
            exp_annotations:
              summary: "m2 has found damaged files"
              runbook_url: docs/operations/monitoring.md#repairs
      - alertname: MetaStoreFilesDamaged
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m2 }
            exp_annotations:
              summary: "m2 has found damaged files"
              runbook_url: docs/operations/monitoring.md#repairs

  - name: the certificate of m1 expires, and m2 gets a new one in time
    interval: 1m
    input_series:
      - { series: 'metastore_certificate_expiry_timestamp_seconds{job="metastore", instance="m1", flag="cert-file"}', values: 900x5 }
      - { series: 'metastore_certificate_expiry_timestamp_seconds{job="metastore", instance="m2", flag="cert-file"}', values: "900 9000x4" }
      - { series: 'metastore_certificate_warning_seconds{job="metastore", instance="m1"}', values: 600x5 }
      - { series: 'metastore_certificate_warning_seconds{job="metastore", instance="m2"}', values: 600x5 }
    alert_rule_test:
      - { alertname: MetaStoreCertificateExpires, eval_time: 4m, exp_alerts: [] }
      - alertname: MetaStoreCertificateExpires
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1, flag: cert-file }
            exp_annotations:
              summary: "a certificate of --cert-file on m1 expires soon, or has expired"
              runbook_url: docs/security.md#replace-certificates

  - name: the new key of m1 does not load, and that of m2 arrives a little after its certificate
    interval: 1m
    input_series:
      - { series: 'metastore_tls_reload_failed{job="metastore", instance="m1", flag="cert-file"}', values: "0 1x6 0" }
      - { series: 'metastore_tls_reload_failed{job="metastore", instance="m2", flag="cert-file"}', values: "0 1 0x6" }
    alert_rule_test:
      - { alertname: MetaStoreTlsReloadFailed, eval_time: 5m, exp_alerts: [] }
      - alertname: MetaStoreTlsReloadFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: metastore, instance: m1, flag: cert-file }
            exp_annotations:
              summary: "m1 cannot use the files of --cert-file, and would not return after a restart"
              runbook_url: docs/security.md#replace-certificates
      - { alertname: MetaStoreTlsReloadFailed, eval_time: 8m, exp_alerts: [] }
