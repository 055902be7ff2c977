# Alert rules for pgkeeper. Adjust the limits for lag and retained WAL to your load and your disks.
# Clusters are told apart by pg_keeper.cluster_name, so give each its own.
groups:
  - name: pgkeeper
    rules:
      - alert: PgkeeperNoMaster
        expr: |
          max by (cluster_name) (pgkeeper_is_master) == 0
          unless on (cluster_name) pgkeeper_master_without_lease == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has no master.'
          description: 'Run pgkeeper explain on any node. It names what blocks the election.'

      - alert: PgkeeperMasterWithoutLease
        expr: max by (cluster_name) (pgkeeper_master_without_lease) == 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: 'The master of cluster {{ $labels.cluster_name }} runs without its lease.'
          description: 'Start its worker, or let that reach a majority. It is replaced after worker_grace, or stays if no node could take over; pgkeeper status says which.'

      - alert: PgkeeperTwoMasters
        expr: sum by (cluster_name) (pgkeeper_is_master) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'More than one node of cluster {{ $labels.cluster_name }} says that it is master.'
          description: 'Check that no two clusters share this cluster_name. If none do, stop the clients and run pgkeeper status on each master.'

      - alert: PgkeeperCommitsHeld
        expr: pgkeeper_commits_held == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Commits wait on {{ $labels.node_name }} of cluster {{ $labels.cluster_name }}.'
          description: 'Run pgkeeper status. Bring back the voters or standbys that it names.'

      - alert: PgkeeperGateClosed
        expr: pgkeeper_gate_refuses_commits == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The commit gate refuses commits on {{ $labels.node_name }} of cluster {{ $labels.cluster_name }}.'
          description: 'Run pgkeeper status. Its worker has no lease, or cannot reach the gate; its log says which.'

      - alert: PgkeeperWorkerDown
        expr: up{job="pgkeeper"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The worker at {{ $labels.instance }} does not answer.'
          description: 'Run systemctl status pgkeeper on that host. Without its worker, a node cannot become master, and a master loses its lease.'

      - alert: PgkeeperServerDown
        expr: pgkeeper_server_up == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'The worker of {{ $labels.node_name }} in cluster {{ $labels.cluster_name }} cannot reach its server.'
          description: "Read the worker's log and the server's log on that host."

      - alert: PgkeeperSyncDegraded
        expr: |
          pgkeeper_sync_standbys_required < pgkeeper_sync_standbys_configured
          and on (cluster_name, node_name) pgkeeper_is_master == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'Commits in cluster {{ $labels.cluster_name }} wait for fewer standbys than configured.'
          description: 'Bring a standby back, or correct its name in synchronous_standby_names. Until then, the loss of the master can lose commits.'

      - alert: PgkeeperOneZone
        expr: |
          pgkeeper_commits_in_two_zones == 0
          and on (cluster_name, node_name) pgkeeper_is_master == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Commits in cluster {{ $labels.cluster_name }} do not reach a second zone.'
          description: "Run pgkeeper check. Until this ends, the loss of the master's zone can lose commits."

      - alert: PgkeeperVotesLost
        expr: |
          pgkeeper_votes_held < pgkeeper_voters
          and on (cluster_name, node_name) pgkeeper_is_master == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Master {{ $labels.node_name }} of cluster {{ $labels.cluster_name }} lacks a vote.'
          description: 'Run pgkeeper status, and bring the missing node or witness back. One more loss may leave no majority.'

      - alert: PgkeeperPeerUnreachable
        expr: pgkeeper_last_contact_seconds > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node_name }} of cluster {{ $labels.cluster_name }} does not reach {{ $labels.peer }}.'
          description: 'Run pgkeeper check. It tests every connection between the nodes.'

      - alert: PgkeeperStandbyNotStreaming
        expr: pgkeeper_streaming == 0 and pgkeeper_is_standby == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Standby {{ $labels.node_name }} of cluster {{ $labels.cluster_name }} receives no WAL.'
          description: "Read that server's log. Look for removed WAL, a refused password or a network fault."

      - alert: PgkeeperReplicationLag
        expr: pgkeeper_replay_lag_bytes > 256 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Standby {{ $labels.node_name }} of cluster {{ $labels.cluster_name }} is more than 256 MB behind.'
          description: 'Look for long queries, paused replay or a slow disk on that standby. Its promotion would have to replay this WAL first.'

      - alert: PgkeeperRetainedWal
        expr: pgkeeper_slot_retained_wal_bytes > 5 * 1024 * 1024 * 1024
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Slot {{ $labels.slot }} retains more than 5 GB of WAL on {{ $labels.node_name }} of cluster {{ $labels.cluster_name }}.'
          description: 'Bring the node of that slot back, or remove it with pgkeeper del-node. Set max_slot_wal_keep_size to protect the disk.'

      - alert: PgkeeperEventLoopDelay
        expr: |
          increase(pgkeeper_event_loop_delay_seconds_count[10m])
          > ignoring (le) increase(pgkeeper_event_loop_delay_seconds_bucket{le="0.5"}[10m]) + 0.5
        labels:
          severity: warning
        annotations:
          summary: 'The worker of {{ $labels.node_name }} in cluster {{ $labels.cluster_name }} stalled for more than 0.5 s.'
          description: "Look for swapping or a lack of CPU on that host. A master's worker that stalls for lease_ttl loses its lease."

      - alert: PgkeeperPausedForLong
        expr: max by (cluster_name) (pgkeeper_paused) == 1
        for: 1h
        labels:
          severity: warning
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
        expr: last_over_time(pgkeeper_archive_failing[2m]) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.node_name }} of cluster {{ $labels.cluster_name }} cannot archive its WAL.'
          description: 'A restore would lack the newest commits, and WAL fills the disk. The log of that server has the reason.'

      - alert: PgkeeperArchiveBehind
        expr: pgkeeper_archive_delay_seconds > 240 unless pgkeeper_archive_failing == 1
        for: 5m
        labels:
          severity: warning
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
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has no recent backup.'
          description: 'Run pgkeeper status. For a backup job of your own or of the chart, read its log, and check that it writes pg_keeper.backup_status_file.'

      - alert: PgkeeperArchiveGap
        expr: increase(pgkeeper_decisions_total{code="archive-gap"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'The WAL archive of cluster {{ $labels.cluster_name }} may have a gap.'
          description: 'Take a new base backup. Older backups can be recovered only up to the gap.'

      - alert: PgkeeperProgramReplaced
        expr: pgkeeper_server_program_replaced == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The PostgreSQL program of {{ $labels.node_name }} in cluster {{ $labels.cluster_name }} was replaced on disk.'
          description: 'A failover may fail until the server is restarted. Run pgkeeper restart --pending.'

      - alert: PgkeeperLoginFails
        expr: pgkeeper_login_failing == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.node_name }} of cluster {{ $labels.cluster_name }} cannot open a new {{ $labels.login }} connection to {{ $labels.server }}.'
          description: 'Open sessions still work, but a failover may fail. pgkeeper status shows the error.'

      - alert: PgkeeperExpiresSoon
        expr: pgkeeper_expiry_time_seconds - time() < 30 * 86400
        labels:
          severity: warning
        annotations:
          summary: 'On {{ $labels.node_name }} of cluster {{ $labels.cluster_name }}, the {{ $labels.kind }} of {{ $labels.subject }} expires within 30 days.'
          description: 'Renew it, and reload the server. pgkeeper check shows the date.'

      # The workers decide when a finding has lasted, so these rules and event_command agree. They wait for planned work.
      # A worker without a current diagnosis keeps its last findings, which count only if no worker has one.
      - record: pgkeeper:lasting_finding
        expr: |
          max by (cluster_name, level, code, topic, subject) (
            pgkeeper_finding{lasting="true"}
            unless on (cluster_name, node_name)
            (pgkeeper_diagnosis_ok == 0 and on (cluster_name) pgkeeper_diagnosis_ok == 1)
          )

      - alert: PgkeeperCannotFailOver
        expr: |
          max by (cluster_name) (pgkeeper_can_fail_over) == 0
          and on (cluster_name) pgkeeper:lasting_finding{code="failover"}
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} would not survive the loss of its master.'
          description: 'Run pgkeeper explain. It names what would block the failover.'

      - alert: PgkeeperProblem
        expr: pgkeeper:lasting_finding{level="problem", code!="failover"}
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has the problem {{ $labels.code }} ({{ $labels.topic }}) {{ $labels.subject }}'
          description: 'Read the view pgkeeper.findings, which has the fix, or run pgkeeper help {{ $labels.code }}.'

      # Two nodes without a witness are a choice, and no fault.
      - alert: PgkeeperWarning
        expr: pgkeeper:lasting_finding{level="warning", code!="two-nodes"}
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has the warning {{ $labels.code }} ({{ $labels.topic }}) {{ $labels.subject }}'
          description: 'Read the view pgkeeper.findings, which has the fix, or run pgkeeper help {{ $labels.code }}.'

      - alert: PgkeeperNoDiagnosis
        expr: max by (cluster_name) (pgkeeper_diagnosis_ok) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'No worker of cluster {{ $labels.cluster_name }} has a current diagnosis, so new faults go unnoticed.'
          description: 'Run pgkeeper status. The servers may be down, or the workers may lack CPU time.'

      - alert: PgkeeperFailedOver
        expr: increase(pgkeeper_elections_won_total{kind="failover"}[15m]) > 0
        labels:
          severity: info
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} failed over to {{ $labels.node_name }}.'
          description: 'Run pgkeeper events to see why, and check that the old master has rejoined.'
