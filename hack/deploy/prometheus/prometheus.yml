# Scrapes the three nodes of hack/startup.sh: prometheus --config.file=hack/deploy/prometheus/prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rkv.rules.yml

scrape_configs:
  - job_name: rkv
    static_configs:
      - targets:
          - 127.0.0.1:10002
          - 127.0.0.1:10004
          - 127.0.0.1:10006
