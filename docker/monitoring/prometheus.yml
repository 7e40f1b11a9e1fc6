# The configuration of the Prometheus that `docker-compose --profile monitoring up -d` starts.
# docs/guide/monitoring.md shows how to add simple-kv to a Prometheus of your own.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: simple-kv
    basic_auth: # a cluster without a password ignores it
      username: metrics
      password_file: /run/secrets/metrics-password
    static_configs:
      - targets:
          - simple-kv-node1:8090
          - simple-kv-node2:8090
          - simple-kv-node3:8090
