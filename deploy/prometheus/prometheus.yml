# Scrapes the workers of one cluster. List every node, with the address from its pg_keeper.http_listen.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - pgkeeper-alerts.yml

scrape_configs:
  # The alert PgkeeperWorkerDown relies on this job name.
  - job_name: pgkeeper
    static_configs:
      - targets: ['10.0.0.1:8008', '10.0.0.2:8008', '10.0.0.3:8008']
    # `pgkeeper uri --dashboard` prints the token.
    authorization:
      credentials: TOKEN
    # With http_cert_file:
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/pgkeeper-ca.crt

  # Only for dashboards and rules that were written for Patroni.
  - job_name: patroni
    params:
      format: [patroni]
    authorization:
      credentials: TOKEN
    static_configs:
      - targets: ['10.0.0.1:8008', '10.0.0.2:8008', '10.0.0.3:8008']
