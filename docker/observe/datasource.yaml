apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    url: http://prometheus:9090
    isDefault: true
    # The scrape interval of prometheus.yaml, from which Grafana derives $__rate_interval.
    jsonData: {timeInterval: 5s}
