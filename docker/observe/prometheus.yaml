# The Prometheus scrape configuration for the nodes of docker/compose.yaml.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: starling
    static_configs:
      - targets:
          - north1:7080
          - north2:7080
          - north3:7080
          - south1:7080
          - south2:7080
    # Discovers the extra nodes that --scale has started.
    dns_sd_configs:
      - {names: [node], type: A, port: 7080, refresh_interval: 5s}
