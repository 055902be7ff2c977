# promtool test rules pgkeeper-alerts.test.yml
rule_files:
  - pgkeeper-alerts.yml
evaluation_interval: 1m

tests:
  - name: a short failover is no alert, a long one is
    interval: 1m
    input_series:
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n1"}'
        values: 1 1 0x20
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n2"}'
        values: 0 0 0 1 1 1 1 0x10
    alert_rule_test:
      - alertname: PgkeeperNoMaster
        eval_time: 3m
        exp_alerts: []
      - alertname: PgkeeperNoMaster
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: critical, code: no-master, cluster_name: 'c' }
            exp_annotations:
              summary: 'Cluster c has no master.'
              description: 'Writes fail. Run pgkeeper explain on any node to see why no standby has taken over. With only two nodes, if the host of the master is down for good, run: pgkeeper failover STANDBY --accept-data-loss'

  - name: a master without its lease has its own alert, and is not missing
    interval: 1m
    input_series:
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n2"}'
        values: 0x10
      - series: 'pgkeeper_master_without_lease{cluster_name="c", node_name="n2"}'
        values: 1x10
    alert_rule_test:
      - alertname: PgkeeperNoMaster
        eval_time: 5m
        exp_alerts: []
      - alertname: PgkeeperMasterWithoutLease
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, code: without-lease, cluster_name: 'c' }
            exp_annotations:
              summary: 'The master of cluster c runs without its lease.'
              description: 'The worker on the master is down, or cannot reach a majority of the nodes. Start the worker, or repair the network. Otherwise a standby takes over after worker_grace, if one can. pgkeeper status shows what will happen.'

  - name: scrapes that overlap a switchover are no alert, two lasting masters are
    interval: 1m
    input_series:
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n1"}'
        values: 1 1 1 0 0 1x10
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n2"}'
        values: 0 0 1x15
    alert_rule_test:
      - alertname: PgkeeperTwoMasters
        eval_time: 2m
        exp_alerts: []
      - alertname: PgkeeperTwoMasters
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, code: second-writable, cluster_name: 'c' }
            exp_annotations:
              summary: 'More than one node of cluster c says that it is master.'
              description: 'Check that no two clusters share this cluster_name. If the name is unique, stop your applications and run pgkeeper status on each master.'

  - name: a lasting commit hold
    interval: 1m
    input_series:
      - series: 'pgkeeper_commits_held{cluster_name="c", node_name="n1"}'
        values: 0 1 0 1x10
    alert_rule_test:
      - alertname: PgkeeperCommitsHeld
        eval_time: 1m
        exp_alerts: []
      - alertname: PgkeeperCommitsHeld
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, code: commits-wait, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'Commits wait on n1 of cluster c.'
              description: 'Applications hang in COMMIT. Run pgkeeper status, and bring back the servers that it reports as missing.'

  - name: a gate that stays closed on a writable server
    interval: 1m
    input_series:
      - series: 'pgkeeper_gate_refuses_commits{cluster_name="c", node_name="n1"}'
        values: 0 1 0 1x10
    alert_rule_test:
      - alertname: PgkeeperGateClosed
        eval_time: 1m
        exp_alerts: []
      - alertname: PgkeeperGateClosed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, code: gate-closed, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'The commit gate refuses commits on n1 of cluster c.'
              description: 'Writes fail, because the worker lacks the votes of a majority or cannot reach the pg_keeper module in PostgreSQL. Run pgkeeper status, and read the log of the worker.'

  - name: a restart of a worker is no alert, a stopped worker is
    interval: 1m
    input_series:
      - series: 'up{job="pgkeeper", instance="h1:8008"}'
        values: 1 0 1 0x10
      - series: 'up{job="other", instance="h2:80"}'
        values: 0x15
    alert_rule_test:
      - alertname: PgkeeperWorkerDown
        eval_time: 1m
        exp_alerts: []
      - alertname: PgkeeperWorkerDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, code: no-worker, job: 'pgkeeper', instance: 'h1:8008' }
            exp_annotations:
              summary: 'The worker at h1:8008 does not answer.'
              description: 'Run systemctl status pgkeeper on that host. Without its worker, a standby cannot be promoted, and a master is soon replaced. If the target shows status 401, the job lacks the token that pgkeeper uri --dashboard prints.'

  - name: a server that stays down
    interval: 1m
    input_series:
      - series: 'pgkeeper_server_up{cluster_name="c", node_name="n1"}'
        values: 1 0 1 0x10
    alert_rule_test:
      - alertname: PgkeeperServerDown
        eval_time: 1m
        exp_alerts: []
      - alertname: PgkeeperServerDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, code: unreachable, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'The worker of n1 in cluster c cannot connect to PostgreSQL.'
              description: "PostgreSQL is probably down. On that host, read the PostgreSQL log and the worker's log."

  - name: only the master reports degraded synchronous replication
    interval: 1m
    input_series:
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n1"}'
        values: 1x120
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n2"}'
        values: 0x15
      - series: 'pgkeeper_sync_standbys_required{cluster_name="c", node_name="n1"}'
        values: 1 1 1 0x10
      - series: 'pgkeeper_sync_standbys_configured{cluster_name="c", node_name="n1"}'
        values: 1x15
      - series: 'pgkeeper_sync_standbys_required{cluster_name="c", node_name="n2"}'
        values: 1 1 1 0x10
      - series: 'pgkeeper_sync_standbys_configured{cluster_name="c", node_name="n2"}'
        values: 1x15
    alert_rule_test:
      - alertname: PgkeeperSyncDegraded
        eval_time: 2m
        exp_alerts: []
      - alertname: PgkeeperSyncDegraded
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, code: degraded, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'Commits in cluster c are confirmed by fewer standbys than configured.'
              description: 'Bring a standby back, or correct its name in synchronous_standby_names. Until then, you can lose commits if the master fails.'

  - name: commits are in one zone
    interval: 1m
    input_series:
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n1"}'
        values: 1x15
      - series: 'pgkeeper_commits_in_two_zones{cluster_name="c", node_name="n1"}'
        values: 1 1 0x13
    alert_rule_test:
      - alertname: PgkeeperOneZone
        eval_time: 5m
        exp_alerts: []
      - alertname: PgkeeperOneZone
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: warning, code: one-zone, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'Commits in cluster c do not reach a second zone.'
              description: "You can lose commits if the master's zone fails. Run pgkeeper check for the fix."

  - name: only the master is expected to hold votes
    interval: 1m
    input_series:
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n1"}'
        values: 1x120
      - series: 'pgkeeper_is_master{cluster_name="c", node_name="n2"}'
        values: 0x20
      - series: 'pgkeeper_votes_held{cluster_name="c", node_name="n1"}'
        values: 3x6 2x15
      - series: 'pgkeeper_votes_held{cluster_name="c", node_name="n2"}'
        values: 0x20
      - series: 'pgkeeper_voters{cluster_name="c", node_name="n1"}'
        values: 3x20
      - series: 'pgkeeper_voters{cluster_name="c", node_name="n2"}'
        values: 3x20
    alert_rule_test:
      - alertname: PgkeeperVotesLost
        eval_time: 6m
        exp_alerts: []
      - alertname: PgkeeperVotesLost
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, code: node-lost, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'Master n1 of cluster c is missing the vote of a node or witness.'
              description: 'Run pgkeeper status, and bring the missing node or witness back. If another server fails, the cluster may lose its majority and stop accepting writes.'

  - name: a peer that stops answering
    interval: 1m
    input_series:
      - series: 'pgkeeper_last_contact_seconds{cluster_name="c", node_name="n1", peer="n2"}'
        values: 2x4 62+60x10
    alert_rule_test:
      - alertname: PgkeeperPeerUnreachable
        eval_time: 4m
        exp_alerts: []
      - alertname: PgkeeperPeerUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, code: node-lost, cluster_name: 'c', peer: 'n2' }
            exp_annotations:
              summary: 'A node of cluster c cannot reach n2.'
              description: 'Run pgkeeper check. It tests every connection between the nodes.'

  - name: a standby without a WAL receiver, but not a master
    interval: 1m
    input_series:
      - series: 'pgkeeper_streaming{cluster_name="c", node_name="n1"}'
        values: 0x20
      - series: 'pgkeeper_is_standby{cluster_name="c", node_name="n1"}'
        values: 0x20
      - series: 'pgkeeper_streaming{cluster_name="c", node_name="n2"}'
        values: 1x6 0x15
      - series: 'pgkeeper_is_standby{cluster_name="c", node_name="n2"}'
        values: 1x20
    alert_rule_test:
      - alertname: PgkeeperStandbyNotStreaming
        eval_time: 6m
        exp_alerts: []
      - alertname: PgkeeperStandbyNotStreaming
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: critical, code: not-streaming, cluster_name: 'c', node_name: 'n2' }
            exp_annotations:
              summary: 'Standby n2 of cluster c receives no WAL.'
              description: "Run pgkeeper status, or read the PostgreSQL log of that standby. Common causes are WAL that the master has removed, a wrong password and a network fault."

  - name: a burst of lag is no alert, lasting lag is
    interval: 1m
    input_series:
      - series: 'pgkeeper_replay_lag_bytes{cluster_name="c", node_name="n2"}'
        values: 0 300000000 300000000 0 300000000x10
    alert_rule_test:
      - alertname: PgkeeperReplicationLag
        eval_time: 2m
        exp_alerts: []
      - alertname: PgkeeperReplicationLag
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, code: far-behind, cluster_name: 'c', node_name: 'n2' }
            exp_annotations:
              summary: 'Standby n2 of cluster c is more than 256 MB behind.'
              description: 'Look for long queries, paused replay or a slow disk on that standby. A failover to it would take longer, because it must replay this WAL first.'

  - name: a slot that retains ever more WAL
    interval: 1m
    input_series:
      - series: 'pgkeeper_slot_retained_wal_bytes{cluster_name="c", node_name="n1", slot="s"}'
        values: 0+1000000000x30
    alert_rule_test:
      - alertname: PgkeeperRetainedWal
        eval_time: 12m
        exp_alerts: []
      - alertname: PgkeeperRetainedWal
        eval_time: 17m
        exp_alerts:
          - exp_labels: { severity: warning, code: wal-room-short, cluster_name: 'c', slot: 's' }
            exp_annotations:
              summary: 'Slot s retains more than 5 GB of WAL in cluster c.'
              description: 'Bring back the node that uses this slot, or remove it with pgkeeper del-node. Set max_slot_wal_keep_size to protect the disk.'

  - name: one late timer among thousands
    interval: 1m
    input_series:
      - series: 'pgkeeper_event_loop_delay_seconds_count{cluster_name="c", node_name="n1"}'
        values: 0+600x20
      - series: 'pgkeeper_event_loop_delay_seconds_bucket{cluster_name="c", node_name="n1", le="0.5"}'
        values: 0+600x10 6599+600x9
    alert_rule_test:
      - alertname: PgkeeperEventLoopDelay
        eval_time: 10m
        exp_alerts: []
      - alertname: PgkeeperEventLoopDelay
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, code: overloaded, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'The worker of n1 in cluster c stalled for more than 0.5 s.'
              description: "Look for swapping or a lack of CPU on that host. If the master's worker stalls for longer than lease_ttl, a failover can follow."

  - name: a forgotten pause
    interval: 1m
    input_series:
      - series: 'pgkeeper_paused{cluster_name="c", node_name="n1"}'
        values: 1x90
      - series: 'pgkeeper_paused{cluster_name="c", node_name="n2"}'
        values: 1x90
    alert_rule_test:
      - alertname: PgkeeperPausedForLong
        eval_time: 59m
        exp_alerts: []
      - alertname: PgkeeperPausedForLong
        eval_time: 61m
        exp_alerts:
          - exp_labels: { severity: critical, code: paused, cluster_name: 'c' }
            exp_annotations:
              summary: 'Cluster c has been paused for an hour.'
              description: 'Run pgkeeper resume when the work is done. A paused cluster does not fail over.'

  - name: a full disk, but not another warning
    interval: 1m
    input_series:
      - series: 'pgkeeper_decisions_total{cluster_name="c", node_name="n1", code="disk-full"}'
        values: 0x4 1x10
      - series: 'pgkeeper_decisions_total{cluster_name="c", node_name="n1", code="node-lost"}'
        values: 0+1x15
    alert_rule_test:
      - alertname: PgkeeperDiskTrouble
        eval_time: 4m
        exp_alerts: []
      - alertname: PgkeeperDiskTrouble
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, cluster_name: 'c', node_name: 'n1', code: 'disk-full' }
            exp_annotations:
              summary: 'n1 of cluster c reported disk-full.'
              description: 'Check the storage of that host. Never delete files from pg_wal.'

  - name: a gap in the WAL archive
    interval: 1m
    input_series:
      - series: 'pgkeeper_decisions_total{cluster_name="c", node_name="n1", code="archive-gap"}'
        values: 0x4 1x10
    alert_rule_test:
      - alertname: PgkeeperArchiveGap
        eval_time: 4m
        exp_alerts: []
      - alertname: PgkeeperArchiveGap
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, cluster_name: 'c', node_name: 'n1', code: 'archive-gap' }
            exp_annotations:
              summary: 'The WAL archive of cluster c may have a gap.'
              description: 'Take a new base backup. Older backups can be recovered only up to the gap.'

  - name: a failover, but not a switchover
    interval: 1m
    input_series:
      - series: 'pgkeeper_elections_won_total{cluster_name="c", node_name="n2", kind="failover"}'
        values: 0x4 1x10
      - series: 'pgkeeper_elections_won_total{cluster_name="c", node_name="n1", kind="switchover"}'
        values: 0 1x14
    alert_rule_test:
      - alertname: PgkeeperFailedOver
        eval_time: 4m
        exp_alerts: []
      - alertname: PgkeeperFailedOver
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: info, code: failed-over, cluster_name: 'c', node_name: 'n2', kind: 'failover' }
            exp_annotations:
              summary: 'Cluster c failed over to n2.'
              description: 'Run pgkeeper events to see why, and check that the old master has rejoined.'

  - name: a program that stays replaced
    interval: 1m
    input_series:
      - series: 'pgkeeper_server_program_replaced{cluster_name="c", node_name="n1"}'
        values: 0 1x20
    alert_rule_test:
      - alertname: PgkeeperProgramReplaced
        eval_time: 5m
        exp_alerts: []
      - alertname: PgkeeperProgramReplaced
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, code: replaced, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'The PostgreSQL program of n1 in cluster c was replaced on disk.'
              description: 'A failover may fail until the server is restarted. Run pgkeeper restart --pending.'

  - name: a login that keeps failing, but not one that fails for a minute
    interval: 1m
    input_series:
      - series: 'pgkeeper_login_failing{cluster_name="c", node_name="n2", server="n3", login="replication"}'
        values: 0 1x10
      - series: 'pgkeeper_login_failing{cluster_name="c", node_name="n1", server="n3", login="worker"}'
        values: 0x3 1 0x6
    alert_rule_test:
      - alertname: PgkeeperLoginFails
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, code: login-fails, cluster_name: 'c' }
            exp_annotations:
              summary: 'A node of cluster c cannot open a new connection to a server.'
              description: 'Existing connections still work, but a failover may fail. Run pgkeeper status to see the error.'

  - name: a certificate from 30 days before its end until its renewal
    interval: 1m
    input_series:
      - series: 'pgkeeper_expiry_time_seconds{cluster_name="c", node_name="n1", kind="server-certificate", subject="n1"}'
        values: 2592300x10 31536000x5
    alert_rule_test:
      - alertname: PgkeeperExpiresSoon
        eval_time: 4m
        exp_alerts: []
      - alertname: PgkeeperExpiresSoon
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, code: expires-soon, cluster_name: 'c', kind: 'server-certificate', subject: 'n1' }
            exp_annotations:
              summary: 'In cluster c, the server-certificate of n1 expires within 30 days.'
              description: 'New connections fail once it has expired. pgkeeper check shows the date, and how to renew it.'
      - alertname: PgkeeperExpiresSoon
        eval_time: 13m
        exp_alerts: []

  - name: an archive that keeps failing, also across a missed value, and one that is only slow
    interval: 1m
    input_series:
      - series: 'pgkeeper_archive_failing{cluster_name="c", node_name="n1"}'
        values: 0 1 1 stale 1x10
      - series: 'pgkeeper_archive_delay_seconds{cluster_name="c", node_name="n1"}'
        values: 600x14
      - series: 'pgkeeper_archive_failing{cluster_name="c", node_name="n2"}'
        values: 0 1 0x12
      - series: 'pgkeeper_archive_delay_seconds{cluster_name="c", node_name="n2"}'
        values: 600x14
    alert_rule_test:
      - alertname: PgkeeperArchiveFailing
        eval_time: 2m
        exp_alerts: []
      - alertname: PgkeeperArchiveFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, code: archive-failing, cluster_name: 'c', node_name: 'n1' }
            exp_annotations:
              summary: 'n1 of cluster c cannot archive its WAL.'
              description: 'A restore would lack the newest commits, and WAL fills the disk. Look for the error in pgkeeper status or in the PostgreSQL log.'
      - alertname: PgkeeperArchiveBehind
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, code: archive-stalled, cluster_name: 'c', node_name: 'n2' }
            exp_annotations:
              summary: 'WAL of cluster c waits more than 4 minutes to be archived.'
              description: 'Archiving is slower than the writes. Check the repository and the network, or archive in parallel.'

  - name: an overdue backup, until another node takes one
    interval: 1m
    input_series:
      - series: 'pgkeeper_last_backup_time_seconds{cluster_name="c", node_name="n1"}'
        values: 60x150
      - series: 'pgkeeper_last_backup_time_seconds{cluster_name="c", node_name="n2"}'
        values: 0x130 7800x19
      - series: 'pgkeeper_backup_interval_seconds{cluster_name="c", node_name="n1"}'
        values: 3600x150
    alert_rule_test:
      - alertname: PgkeeperBackupOverdue
        eval_time: 100m
        exp_alerts: []
      - alertname: PgkeeperBackupOverdue
        eval_time: 125m
        exp_alerts:
          - exp_labels: { severity: warning, code: backup-overdue, cluster_name: 'c' }
            exp_annotations:
              summary: 'Cluster c has no recent backup.'
              description: 'Run pgkeeper status. If your own job takes the backups, read the log of that job, and check that it writes pg_keeper.backup_status_file.'
      - alertname: PgkeeperBackupOverdue
        eval_time: 135m
        exp_alerts: []

  - name: no node knows of a backup
    interval: 1m
    input_series:
      - series: 'pgkeeper_last_backup_time_seconds{cluster_name="c", node_name="n1"}'
        values: 0x40
    alert_rule_test:
      - alertname: PgkeeperBackupOverdue
        eval_time: 20m
        exp_alerts: []
      - alertname: PgkeeperBackupOverdue
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: warning, code: backup-overdue, cluster_name: 'c' }
            exp_annotations:
              summary: 'Cluster c has no recent backup.'
              description: 'Run pgkeeper status. If your own job takes the backups, read the log of that job, and check that it writes pg_keeper.backup_status_file.'

  - name: a lasting finding fires, also while no worker has a diagnosis, but not from a worker that is cut off
    interval: 1m
    input_series:
      - series: 'pgkeeper_finding{cluster_name="c", node_name="n1", level="warning", code="pool-fails", topic="pgbouncer", subject="n3", lasting="false"}'
        values: 1 1 stale
      - series: 'pgkeeper_finding{cluster_name="c", node_name="n1", level="warning", code="pool-fails", topic="pgbouncer", subject="n3", lasting="true"}'
        values: _ _ 1x8
      - series: 'pgkeeper_diagnosis_ok{cluster_name="c", node_name="n1"}'
        values: 1 1 1 1 0x6
      - series: 'pgkeeper_diagnosis_ok{cluster_name="c", node_name="n2"}'
        values: 1 1 1 1 0 0 0 1x3
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count(ALERTS{alertname="PgkeeperWarning", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{}', value: 1 }]
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []

  # test/unit/http/alerts.test.ts has more such cases, with a whole scrape.
  - name: an overdue backup raises one alert, although every node has the finding
    interval: 1m
    input_series:
      - series: 'pgkeeper_diagnosis_ok{cluster_name="c", node_name="n1"}'
        values: 1x40
      - series: 'pgkeeper_last_backup_time_seconds{cluster_name="c", node_name="n1"}'
        values: 0x40
      - series: 'pgkeeper_finding{cluster_name="c", node_name="n1", level="warning", code="backup-overdue", topic="backup", subject="", lasting="true"}'
        values: 1x40
      - series: 'pgkeeper_diagnosis_ok{cluster_name="c", node_name="n2"}'
        values: 1x40
      - series: 'pgkeeper_last_backup_time_seconds{cluster_name="c", node_name="n2"}'
        values: 0x40
      - series: 'pgkeeper_finding{cluster_name="c", node_name="n2", level="warning", code="backup-overdue", topic="backup", subject="", lasting="true"}'
        values: 1x40
      - series: 'pgkeeper_diagnosis_ok{cluster_name="c", node_name="n3"}'
        values: 1x40
      - series: 'pgkeeper_last_backup_time_seconds{cluster_name="c", node_name="n3"}'
        values: 0x40
      - series: 'pgkeeper_finding{cluster_name="c", node_name="n3", level="warning", code="backup-overdue", topic="backup", subject="", lasting="true"}'
        values: 1x40
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{ labels: '{alertname="PgkeeperBackupOverdue"}', value: 1 }]
