"""A dashboard for Grafana and alert rules for Prometheus, based on the metrics of the nodes' daemons."""
