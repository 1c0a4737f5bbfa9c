"""The Prometheus endpoint `/metrics` and its collectors."""
