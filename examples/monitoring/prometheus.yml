global:
  scrape_interval: 10s

scrape_configs:
  # The daemon of each node.
  - job_name: nodes
    dockerswarm_sd_configs:
      - {host: "unix:///run/pyswarm/discovery.sock", role: nodes, port: 9377, refresh_interval: 5s}
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: instance}

  # Each task of the services with the label prometheus.port.
  - job_name: tasks
    dockerswarm_sd_configs:
      - {host: "unix:///run/pyswarm/discovery.sock", role: tasks, refresh_interval: 5s}
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_task_desired_state], regex: running, action: keep}
      - {source_labels: [__meta_dockerswarm_network_name], regex: metrics, action: keep}
      - {source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: .+, action: keep}
      - source_labels: [__address__, __meta_dockerswarm_service_label_prometheus_port]
        regex: (.+):\d+;(\d+)
        replacement: $1:$2
        target_label: __address__
      - {source_labels: [__meta_dockerswarm_service_name], target_label: service}
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: node}

  # The same services at their virtual IPs. Only the metric `up` is kept. It shows whether the service answers.
  - job_name: services
    dockerswarm_sd_configs:
      - {host: "unix:///run/pyswarm/discovery.sock", role: services, refresh_interval: 5s}
    relabel_configs:
      - {source_labels: [__meta_dockerswarm_network_name], regex: metrics, action: keep}
      - {source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: .+, action: keep}
      - source_labels: [__address__, __meta_dockerswarm_service_label_prometheus_port]
        regex: (.+):\d+;(\d+)
        replacement: $1:$2
        target_label: __address__
      - {source_labels: [__meta_dockerswarm_service_name], target_label: service}
    metric_relabel_configs:
      - {source_labels: [__name__], regex: .*, action: drop}
