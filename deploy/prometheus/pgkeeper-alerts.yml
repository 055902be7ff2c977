# Alert rules for pgkeeper. Adjust the limits for lag and retained WAL to your load and your disks.
# Clusters are told apart by pg_keeper.cluster_name, so give each its own.
# `pgkeeper help CODE` explains the label `code` of each alert.
# A fault that several nodes see drops only their own labels, so that you can still route by those of the job.
# One fault raises one alert, because a rule is silent while an earlier one names the cause. So keep their order.
groups:
  - name: pgkeeper
    rules:
      # The workers decide when a finding has lasted, so these rules and event_command agree. They wait for planned work.
      # A worker without a current diagnosis keeps its last findings, which count only if no worker has one.
      - record: pgkeeper:lasting_finding
        expr: |
          max by (cluster_name, level, code, topic, subject) (
            pgkeeper_finding{lasting="true"}
            unless on (cluster_name, node_name)
            (pgkeeper_diagnosis_ok == 0 and on (cluster_name) pgkeeper_diagnosis_ok == 1)
          )

      # The nodes that maintenance, a restart or a rebuild has taken out. The workers expect that for at most an hour.
      - record: pgkeeper:planned_node
        expr: |
          max by (cluster_name, node_name) (label_replace(
            max by (cluster_name, subject) (pgkeeper_expected_finding{code=~"maintenance|unreachable|no-worker|not-streaming|replica"}),
            "node_name", "$1", "subject", "(.*)"
          ))

      - record: pgkeeper:planned_work
        expr: |
          max by (cluster_name) (pgkeeper:planned_node)

      # Remembers the node behind a target that no longer answers.
      - record: pgkeeper:target
        expr: |
          max by (job, instance, cluster_name, node_name) (pgkeeper_build_info{job="pgkeeper"})
          or on (job, instance) (pgkeeper:target and on (job, instance) up)

      # After pgkeeper del-node, you have a day to remove the target.
      - record: pgkeeper:removed_node
        expr: |
          label_replace(
            max by (cluster_name, peer) (last_over_time(pgkeeper_last_contact_seconds[1d]))
            unless on (cluster_name, peer) pgkeeper_last_contact_seconds,
            "node_name", "$1", "peer", "(.*)"
          )
          and on (cluster_name) pgkeeper_is_master == 1
          unless on (cluster_name, node_name) label_replace(max by (cluster_name, subject) (pgkeeper_finding), "node_name", "$1", "subject", "(.*)")

      - alert: PgkeeperNoMaster
        expr: |
          max by (cluster_name) (pgkeeper_is_master) == 0
          unless on (cluster_name) pgkeeper_master_without_lease == 1
          unless on (cluster_name) pgkeeper_expected_finding{code="no-master"}
        for: 1m
        labels:
          severity: critical
          code: no-master
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has no master.'
          description: 'Writes fail. Run pgkeeper explain on any node to see why no standby has taken over. With only two nodes, if the host of the master is down for good, run: pgkeeper failover STANDBY --accept-data-loss'

      - alert: PgkeeperMasterWithoutLease
        expr: max by (cluster_name) (pgkeeper_master_without_lease) == 1
        for: 15s
        labels:
          severity: critical
          code: without-lease
        annotations:
          summary: 'The master of cluster {{ $labels.cluster_name }} runs without its lease.'
          description: 'The worker on the master is down, or cannot reach a majority of the nodes. Start the worker, or repair the network. Otherwise a standby takes over after worker_grace, if one can. pgkeeper status shows what will happen.'

      - alert: PgkeeperTwoMasters
        expr: sum by (cluster_name) (pgkeeper_is_master) > 1
        for: 1m
        labels:
          severity: critical
          code: second-writable
        annotations:
          summary: 'More than one node of cluster {{ $labels.cluster_name }} says that it is master.'
          description: 'Check that no two clusters share this cluster_name. If the name is unique, stop your applications and run pgkeeper status on each master.'

      - alert: PgkeeperCommitsHeld
        expr: |
          pgkeeper_commits_held == 1
          unless on (cluster_name) pgkeeper_expected_finding{code="commits-wait"}
        for: 1m
        labels:
          severity: critical
          code: commits-wait
        annotations:
          summary: 'Commits wait on {{ $labels.node_name }} of cluster {{ $labels.cluster_name }}.'
          description: 'Applications hang in COMMIT. Run pgkeeper status, and bring back the servers that it reports as missing.'

      - alert: PgkeeperGateClosed
        expr: |
          pgkeeper_gate_refuses_commits == 1
          unless on (cluster_name) ALERTS{alertname="PgkeeperMasterWithoutLease"}
        for: 1m
        labels:
          severity: critical
          code: gate-closed
        annotations:
          summary: 'The commit gate refuses commits on {{ $labels.node_name }} of cluster {{ $labels.cluster_name }}.'
          description: 'Writes fail, because the worker lacks the votes of a majority or cannot reach the pg_keeper module in PostgreSQL. Run pgkeeper status, and read the log of the worker.'

      - alert: PgkeeperWorkerDown
        expr: |
          ((up == 0) * on (job, instance) group_left (cluster_name, node_name) pgkeeper:target or on (job, instance) up{job="pgkeeper"} == 0)
          unless on (cluster_name, node_name) pgkeeper:planned_node
          unless on (cluster_name, node_name) pgkeeper:removed_node
        for: 1m
        labels:
          severity: critical
          code: no-worker
        annotations:
          summary: 'The worker at {{ $labels.instance }} does not answer.'
          description: 'Run systemctl status pgkeeper on that host. Without its worker, a standby cannot be promoted, and a master is soon replaced. If the target shows status 401, the job lacks the token that pgkeeper uri --dashboard prints.'

      # No failover depends on a replica, so its alerts get the value 1, and are warnings.
      - record: pgkeeper:troubled_replica
        expr: |
          label_replace(max by (cluster_name, subject) (pgkeeper_finding{code="replica"}), "node_name", "$1", "subject", "(.*)")

      - alert: PgkeeperServerDown
        expr: |
          ((pgkeeper_server_up == 0) + on (cluster_name, node_name) group_left () pgkeeper:troubled_replica or pgkeeper_server_up == 0)
          unless on (cluster_name, node_name) pgkeeper:planned_node
        for: 2m
        labels:
          severity: '{{ if eq $value 0.0 }}critical{{ else }}warning{{ end }}'
          code: unreachable
        annotations:
          summary: 'The worker of {{ $labels.node_name }} in cluster {{ $labels.cluster_name }} cannot connect to PostgreSQL.'
          description: "PostgreSQL is probably down. On that host, read the PostgreSQL log and the worker's log."

      - record: pgkeeper:down_node
        expr: |
          max by (cluster_name, node_name) (ALERTS{alertname=~"Pgkeeper(WorkerDown|ServerDown)", severity="critical"})

      - alert: PgkeeperSyncDegraded
        expr: |
          pgkeeper_sync_standbys_required < pgkeeper_sync_standbys_configured
          and on (cluster_name, node_name) pgkeeper_is_master == 1
          unless on (cluster_name) pgkeeper_expected_finding{code=~"degraded|too-few-standbys"}
        for: 2m
        labels:
          severity: '{{ if eq $value 0.0 }}critical{{ else }}warning{{ end }}'
          code: degraded
        annotations:
          summary: 'Commits in cluster {{ $labels.cluster_name }} are confirmed by fewer standbys than configured.'
          description: 'Bring a standby back, or correct its name in synchronous_standby_names. Until then, you can lose commits if the master fails.'

      - alert: PgkeeperOneZone
        expr: |
          pgkeeper_commits_in_two_zones == 0
          and on (cluster_name, node_name) pgkeeper_is_master == 1
          unless on (cluster_name) pgkeeper_expected_finding{code="one-zone"}
        for: 5m
        labels:
          severity: warning
          code: one-zone
        annotations:
          summary: 'Commits in cluster {{ $labels.cluster_name }} do not reach a second zone.'
          description: "You can lose commits if the master's zone fails. Run pgkeeper check for the fix."

      - alert: PgkeeperPeerUnreachable
        expr: |
          max without (instance, pod, node_name) (pgkeeper_last_contact_seconds) > 60
          unless on (cluster_name, peer) label_replace(pgkeeper:planned_node or pgkeeper:down_node, "peer", "$1", "node_name", "(.*)")
          unless on (cluster_name, peer) label_replace(pgkeeper:lasting_finding{code="unreachable"}, "peer", "$1", "subject", "(.*)")
        for: 2m
        labels:
          severity: warning
          code: node-lost
        annotations:
          summary: 'A node of cluster {{ $labels.cluster_name }} cannot reach {{ $labels.peer }}.'
          description: 'Run pgkeeper check. It tests every connection between the nodes.'

      - alert: PgkeeperVotesLost
        expr: |
          pgkeeper_votes_held < pgkeeper_voters
          and on (cluster_name, node_name) pgkeeper_is_master == 1
          unless on (cluster_name) pgkeeper:planned_work
          unless on (cluster_name) pgkeeper:down_node
          unless on (cluster_name) pgkeeper:lasting_finding{code=~"unreachable|no-vote"}
          unless on (cluster_name) ALERTS{alertname="PgkeeperPeerUnreachable"}
        for: 5m
        labels:
          severity: warning
          code: node-lost
        annotations:
          summary: 'Master {{ $labels.node_name }} of cluster {{ $labels.cluster_name }} is missing the vote of a node or witness.'
          description: 'Run pgkeeper status, and bring the missing node or witness back. If another server fails, the cluster may lose its majority and stop accepting writes.'

      - alert: PgkeeperStandbyNotStreaming
        expr: |
          ((pgkeeper_streaming == 0) + on (cluster_name, node_name) group_left () pgkeeper:troubled_replica or pgkeeper_streaming == 0)
          and pgkeeper_is_standby == 1
          unless on (cluster_name, node_name) pgkeeper:planned_node
          unless on (cluster_name) ALERTS{alertname="PgkeeperNoMaster"}
        for: 2m
        labels:
          severity: '{{ if eq $value 0.0 }}critical{{ else }}warning{{ end }}'
          code: not-streaming
        annotations:
          summary: 'Standby {{ $labels.node_name }} of cluster {{ $labels.cluster_name }} receives no WAL.'
          description: "Run pgkeeper status, or read the PostgreSQL log of that standby. Common causes are WAL that the master has removed, a wrong password and a network fault."

      - alert: PgkeeperReplicationLag
        expr: |
          pgkeeper_replay_lag_bytes > 256 * 1024 * 1024
          unless on (cluster_name, node_name) pgkeeper:planned_node
          unless on (cluster_name, node_name) ALERTS{alertname="PgkeeperStandbyNotStreaming"}
        for: 5m
        labels:
          severity: warning
          code: far-behind
        annotations:
          summary: 'Standby {{ $labels.node_name }} of cluster {{ $labels.cluster_name }} is more than 256 MB behind.'
          description: 'Look for long queries, paused replay or a slow disk on that standby. A failover to it would take longer, because it must replay this WAL first.'

      - alert: PgkeeperRetainedWal
        expr: |
          max without (instance, pod, node_name) (pgkeeper_slot_retained_wal_bytes) > 5 * 1024 * 1024 * 1024
          unless on (cluster_name, slot) (pgkeeper_slot_retained_wal_bytes{slot=~"pgkeeper_node_.*"} and on (cluster_name) pgkeeper:planned_node)
        for: 10m
        labels:
          severity: warning
          code: wal-room-short
        annotations:
          summary: 'Slot {{ $labels.slot }} retains more than 5 GB of WAL in cluster {{ $labels.cluster_name }}.'
          description: 'Bring back the node that uses this slot, or remove it with pgkeeper del-node. Set max_slot_wal_keep_size to protect the disk.'

      - alert: PgkeeperEventLoopDelay
        expr: |
          increase(pgkeeper_event_loop_delay_seconds_count[10m])
          > ignoring (le) increase(pgkeeper_event_loop_delay_seconds_bucket{le="0.5"}[10m]) + 0.5
          unless on (cluster_name, node_name) pgkeeper:planned_node
        labels:
          severity: warning
          code: overloaded
        annotations:
          summary: 'The worker of {{ $labels.node_name }} in cluster {{ $labels.cluster_name }} stalled for more than 0.5 s.'
          description: "Look for swapping or a lack of CPU on that host. If the master's worker stalls for longer than lease_ttl, a failover can follow."

      - alert: PgkeeperPausedForLong
        expr: max by (cluster_name) (pgkeeper_paused) == 1
        for: 1h
        labels:
          severity: critical
          code: paused
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has been paused for an hour.'
          description: 'Run pgkeeper resume when the work is done. A paused cluster does not fail over.'

      - alert: PgkeeperDiskTrouble
        expr: increase(pgkeeper_decisions_total{code=~"disk-full|disk-stalled"}[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.node_name }} of cluster {{ $labels.cluster_name }} reported {{ $labels.code }}.'
          description: 'Check the storage of that host. Never delete files from pg_wal.'

      # last_over_time bridges a scrape for which a busy server answered too late.
      - alert: PgkeeperArchiveFailing
        expr: |
          last_over_time(pgkeeper_archive_failing[2m]) == 1
          unless on (cluster_name) pgkeeper_expected_finding{code="archive-suspended"}
        for: 3m
        labels:
          severity: critical
          code: archive-failing
        annotations:
          summary: '{{ $labels.node_name }} of cluster {{ $labels.cluster_name }} cannot archive its WAL.'
          description: 'A restore would lack the newest commits, and WAL fills the disk. Look for the error in pgkeeper status or in the PostgreSQL log.'

      - alert: PgkeeperArchiveBehind
        expr: pgkeeper_archive_delay_seconds > 240 unless pgkeeper_archive_failing == 1
        for: 5m
        labels:
          severity: warning
          code: archive-stalled
        annotations:
          summary: 'WAL of cluster {{ $labels.cluster_name }} waits more than 4 minutes to be archived.'
          description: 'Archiving is slower than the writes. Check the repository and the network, or archive in parallel.'

      - alert: PgkeeperBackupOverdue
        expr: |
          time() - max by (cluster_name) (pgkeeper_last_backup_time_seconds)
            > 1.5 * max by (cluster_name) (pgkeeper_backup_interval_seconds)
          or max by (cluster_name) (pgkeeper_last_backup_time_seconds) == 0
        for: 30m
        labels:
          severity: warning
          code: backup-overdue
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has no recent backup.'
          description: 'Run pgkeeper status. If your own job takes the backups, read the log of that job, and check that it writes pg_keeper.backup_status_file.'

      - alert: PgkeeperArchiveGap
        expr: increase(pgkeeper_decisions_total{code="archive-gap"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'The WAL archive of cluster {{ $labels.cluster_name }} may have a gap.'
          description: 'Take a new base backup. Older backups can be recovered only up to the gap.'

      - alert: PgkeeperProgramReplaced
        expr: |
          pgkeeper_server_program_replaced == 1
          unless on (cluster_name) pgkeeper_expected_finding{code="replaced"}
        for: 10m
        labels:
          severity: warning
          code: replaced
        annotations:
          summary: 'The PostgreSQL program of {{ $labels.node_name }} in cluster {{ $labels.cluster_name }} was replaced on disk.'
          description: 'A failover may fail until the server is restarted. Run pgkeeper restart --pending.'

      - alert: PgkeeperLoginFails
        expr: |
          max without (instance, pod, node_name, server, login) (
            pgkeeper_login_failing == 1
            unless on (cluster_name, node_name) pgkeeper:planned_node
            unless on (cluster_name, server) label_replace(pgkeeper:planned_node, "server", "$1", "node_name", "(.*)")
          )
        for: 2m
        labels:
          severity: critical
          code: login-fails
        annotations:
          summary: 'A node of cluster {{ $labels.cluster_name }} cannot open a new connection to a server.'
          description: 'Existing connections still work, but a failover may fail. Run pgkeeper status to see the error.'

      - alert: PgkeeperExpiresSoon
        expr: |
          min without (instance, pod, node_name) (pgkeeper_expiry_time_seconds) - time() < 30 * 86400
        labels:
          severity: warning
          code: expires-soon
        annotations:
          summary: 'In cluster {{ $labels.cluster_name }}, the {{ $labels.kind }} of {{ $labels.subject }} expires within 30 days.'
          description: 'New connections fail once it has expired. pgkeeper check shows the date, and how to renew it.'

      # The findings for which an alert above is pending or firing. If you remove that alert, the rules below take over.
      - record: pgkeeper:covered_finding
        expr: |
          pgkeeper:lasting_finding{code=~"unreachable|no-worker|not-streaming|replica|stopped"} and on (cluster_name, subject) label_replace(ALERTS{alertname=~"Pgkeeper(WorkerDown|ServerDown)"}, "subject", "$1", "node_name", "(.*)")
          or pgkeeper:lasting_finding{code=~"not-streaming|last-contact|far-behind|replica"} and on (cluster_name, subject) label_replace(ALERTS{alertname=~"PgkeeperStandbyNotStreaming"}, "subject", "$1", "node_name", "(.*)")
          or pgkeeper:lasting_finding{code=~"far-behind"} and on (cluster_name, subject) label_replace(ALERTS{alertname=~"PgkeeperReplicationLag"}, "subject", "$1", "node_name", "(.*)")
          or pgkeeper:lasting_finding{code=~"disk"} and on (cluster_name, subject) label_replace(ALERTS{alertname=~"PgkeeperDiskTrouble"}, "subject", "$1", "node_name", "(.*)")
          or pgkeeper:lasting_finding{code=~"replaced"} and on (cluster_name, subject) label_replace(ALERTS{alertname=~"PgkeeperProgramReplaced"}, "subject", "$1", "node_name", "(.*)")
          or pgkeeper:lasting_finding{code="pool-fails"} and on (cluster_name, subject) pgkeeper:lasting_finding{code="unreachable"}
              and on (cluster_name, subject) label_replace(ALERTS{alertname="PgkeeperWorkerDown"}, "subject", "$1", "node_name", "(.*)")
          or pgkeeper:lasting_finding{code=~"no-master|last-contact|not-streaming"} and on (cluster_name) ALERTS{alertname="PgkeeperNoMaster"}
          or pgkeeper:lasting_finding{code=~"without-lease|gate-closed"} and on (cluster_name) ALERTS{alertname="PgkeeperMasterWithoutLease"}
          or pgkeeper:lasting_finding{code=~"second-writable"} and on (cluster_name) ALERTS{alertname="PgkeeperTwoMasters"}
          or pgkeeper:lasting_finding{code=~"commits-wait"} and on (cluster_name) ALERTS{alertname="PgkeeperCommitsHeld"}
          or pgkeeper:lasting_finding{code=~"gate-closed"} and on (cluster_name) ALERTS{alertname="PgkeeperGateClosed"}
          or pgkeeper:lasting_finding{code=~"degraded|too-few-standbys"} and on (cluster_name) ALERTS{alertname="PgkeeperSyncDegraded"}
          or pgkeeper:lasting_finding{code=~"one-zone"} and on (cluster_name) ALERTS{alertname="PgkeeperOneZone"}
          or pgkeeper:lasting_finding{code=~"paused"} and on (cluster_name) ALERTS{alertname="PgkeeperPausedForLong"}
          or pgkeeper:lasting_finding{code=~"archive-failing|archive-stalled|archive-suspended|standby-cannot-archive"} and on (cluster_name) ALERTS{alertname="PgkeeperArchiveFailing"}
          or pgkeeper:lasting_finding{code=~"backup-overdue"} and on (cluster_name) ALERTS{alertname="PgkeeperBackupOverdue"}
          or pgkeeper:lasting_finding{code=~"archive-gap"} and on (cluster_name) ALERTS{alertname="PgkeeperArchiveGap"}
          or pgkeeper:lasting_finding{code=~"login-fails|login-in-doubt"} and on (cluster_name) ALERTS{alertname="PgkeeperLoginFails"}
          or pgkeeper:lasting_finding{code=~"expires-soon"} and on (cluster_name) ALERTS{alertname="PgkeeperExpiresSoon"}

      - record: pgkeeper:uncovered_finding
        expr: |
          pgkeeper:lasting_finding unless pgkeeper:covered_finding

      - alert: PgkeeperCannotFailOver
        expr: |
          max by (cluster_name) (pgkeeper_can_fail_over) == 0
          and on (cluster_name) pgkeeper:lasting_finding{code="failover"}
          unless on (cluster_name) pgkeeper:down_node
          unless on (cluster_name) ALERTS{severity="critical", alertname=~"Pgkeeper(NoMaster|PausedForLong|StandbyNotStreaming|SyncDegraded|LoginFails)"}
        labels:
          severity: critical
          code: failover
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} could not fail over if its master failed now.'
          description: 'Run pgkeeper explain to see what would block the failover.'

      - alert: PgkeeperProblem
        expr: |
          pgkeeper:uncovered_finding{level="problem", code!="failover"}
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has the problem {{ $labels.code }} ({{ $labels.topic }}) {{ $labels.subject }}'
          description: 'For the details and the fix, query the view pgkeeper.findings. For general advice, run pgkeeper help {{ $labels.code }}.'

      # Two nodes without a witness are a choice, and no fault.
      - alert: PgkeeperWarning
        expr: |
          pgkeeper:uncovered_finding{level="warning", code!="two-nodes"}
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has the warning {{ $labels.code }} ({{ $labels.topic }}) {{ $labels.subject }}'
          description: 'For the details and the fix, query the view pgkeeper.findings. For general advice, run pgkeeper help {{ $labels.code }}.'

      - alert: PgkeeperNoDiagnosis
        expr: |
          max by (cluster_name) (pgkeeper_diagnosis_ok) == 0
          unless on (cluster_name) ALERTS{alertname="PgkeeperNoMaster"}
        for: 15m
        labels:
          severity: warning
          code: unverified
        annotations:
          summary: 'No worker of cluster {{ $labels.cluster_name }} has checked the cluster recently, so new faults go unnoticed.'
          description: 'Run pgkeeper status. The servers may be down, or the workers may lack CPU time.'

      - alert: PgkeeperFailedOver
        expr: increase(pgkeeper_elections_won_total{kind="failover"}[15m]) > 0
        labels:
          severity: info
          code: failed-over
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} failed over to {{ $labels.node_name }}.'
          description: 'Run pgkeeper events to see why, and check that the old master has rejoined.'
