# promtool test rules pgkeeper-alerts.test.yml
# In pgkeeper's sources, test/unit/http/alerts.test.ts has more cases, with a whole scrape.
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
