# Alert rules for pgkeeper. The workers judge the cluster's health, and PgkeeperProblem and PgkeeperWarning pass that on.
# The other rules cover what a worker cannot report: its own death, and events that are over before they would last.
# Clusters are told apart by pg_keeper.cluster_name, so give each its own.
# `pgkeeper help CODE` explains the label `code` of each alert. One fault can raise several alerts, so group them by cluster_name.
groups:
  - name: pgkeeper
    rules:
      # The workers decide when a finding has lasted, so these rules and event_command agree. They wait for planned work.
      # A worker without a current diagnosis keeps its last findings, which count only if no worker has one.
      # A node that has dropped out of the cluster without pgkeeper del-node has no diagnosis, and reports that itself.
      - record: pgkeeper:lasting_finding
        expr: |
          max by (cluster_name, level, code, topic, subject) (
            pgkeeper_finding{lasting="true"}
            unless on (cluster_name, node_name)
            (pgkeeper_diagnosis_ok == 0 and on (cluster_name) pgkeeper_diagnosis_ok == 1)
            or pgkeeper_finding{code="removed"}
          )

      # The nodes that maintenance, a restart or a rebuild has taken out. The workers expect that for at most an hour.
      - record: pgkeeper:planned_node
        expr: |
          max by (cluster_name, node_name) (label_replace(
            max by (cluster_name, subject) (pgkeeper_expected_finding{code=~"maintenance|unreachable|no-worker|not-streaming|replica"}),
            "node_name", "$1", "subject", "(.*)"
          ))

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

      # A master without its lease still takes writes, and raises PgkeeperProblem.
      - alert: PgkeeperNoMaster
        expr: |
          max by (cluster_name) (pgkeeper_is_master) == 0
          unless on (cluster_name) (
            pgkeeper_finding{code="without-lease"}
            and on (cluster_name, node_name) pgkeeper_diagnosis_ok == 1
            and on (cluster_name) pgkeeper_master_without_lease == 1
          )
          unless on (cluster_name) pgkeeper_expected_finding{code="no-master"}
        for: 1m
        labels:
          severity: critical
          code: no-master
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has no master.'
          description: 'Writes fail. Run pgkeeper explain on any node to see why no standby has taken over. With only two nodes, if the host of the master is down for good, run: pgkeeper failover STANDBY --accept-data-loss'

      - alert: PgkeeperTwoMasters
        expr: sum by (cluster_name) (pgkeeper_is_master) > 1
        for: 1m
        labels:
          severity: critical
          code: second-writable
        annotations:
          summary: 'More than one node of cluster {{ $labels.cluster_name }} says that it is master.'
          description: 'Check that no two clusters share this cluster_name. If the name is unique, stop your applications and run pgkeeper status on each master.'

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

      - alert: PgkeeperCannotFailOver
        expr: |
          max by (cluster_name) (pgkeeper:lasting_finding{level="problem", code="failover"})
        labels:
          severity: critical
          code: failover
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} could not fail over if its master failed now.'
          description: 'Run pgkeeper explain to see what would block the failover.'

      - alert: PgkeeperProblem
        expr: |
          pgkeeper:lasting_finding{level="problem", code!="failover"}
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has the problem {{ $labels.code }} ({{ $labels.topic }}) {{ $labels.subject }}'
          description: 'For the details and the fix, query the view pgkeeper.findings. For general advice, run pgkeeper help {{ $labels.code }}.'

      # Two nodes without a witness are a choice, and no fault.
      - alert: PgkeeperWarning
        expr: |
          pgkeeper:lasting_finding{level="warning", code!="two-nodes"}
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} has the warning {{ $labels.code }} ({{ $labels.topic }}) {{ $labels.subject }}'
          description: 'For the details and the fix, query the view pgkeeper.findings. For general advice, run pgkeeper help {{ $labels.code }}.'

      # Without a diagnosis no new finding appears, however grave.
      - alert: PgkeeperNoDiagnosis
        expr: |
          max by (cluster_name) (pgkeeper_diagnosis_ok) == 0
          unless on (cluster_name) ALERTS{alertname="PgkeeperNoMaster"}
        for: 5m
        labels:
          severity: critical
          code: unverified
        annotations:
          summary: 'No worker of cluster {{ $labels.cluster_name }} has checked the cluster recently, so new faults go unnoticed.'
          description: 'Run pgkeeper status. The servers may be down, or the workers may lack CPU time.'

      # The remaining rules count events. A finding would miss a disk or a worker that stalls for seconds,
      # and a gap in the archive of a cluster whose backups pgkeeper does not watch.
      - alert: PgkeeperFailedOver
        expr: increase(pgkeeper_elections_won_total{kind="failover"}[15m]) > 0
        labels:
          severity: info
          code: failed-over
        annotations:
          summary: 'Cluster {{ $labels.cluster_name }} failed over to {{ $labels.node_name }}.'
          description: 'Run pgkeeper events to see why, and check that the old master has rejoined.'

      - alert: PgkeeperDiskTrouble
        expr: increase(pgkeeper_decisions_total{code=~"disk-full|disk-stalled"}[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.node_name }} of cluster {{ $labels.cluster_name }} reported {{ $labels.code }}.'
          description: 'Check the storage of that host. Never delete files from pg_wal.'

      - alert: PgkeeperArchiveGap
        expr: increase(pgkeeper_decisions_total{code="archive-gap"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'The WAL archive of cluster {{ $labels.cluster_name }} may have a gap.'
          description: 'Take a new base backup. Older backups can be recovered only up to the gap.'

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
