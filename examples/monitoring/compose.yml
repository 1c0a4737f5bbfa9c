# Prometheus on port 9090. It finds the nodes, services and tasks of the cluster by itself.
# It reads the metrics of each service that is in the network `metrics` and has the label prometheus.port.
services:
  prometheus:
    image: prom/prometheus
    entrypoint: [prometheus]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
    volumes:
      - /run/pyswarm/discovery.sock:/run/pyswarm/discovery.sock:ro # can only read, and shows no environment values
      - data:/prometheus
    ports: ["9090:9090"]
    networks: [metrics]
    deploy:
      labels: {prometheus.port: "9090"}
      placement:
        constraints: [node.role == manager] # the sockets of workers do not list services

  node-exporter:
    image: prom/node-exporter
    entrypoint: [node_exporter]
    command: [--path.rootfs=/host]
    user: "65534" # not root, which could open the host's sockets below /host, even in a read-only mount
    volumes: ["/:/host:ro"]
    networks: [metrics]
    deploy:
      mode: global
      labels: {prometheus.port: "9100"}

networks:
  metrics: {name: metrics}

volumes:
  data:

configs:
  prometheus: {file: prometheus.yml}
