global:
  scrape_interval: 10s
scrape_configs:
  - job_name: exporter
    static_configs: [{targets: ["exporter:80"]}]
