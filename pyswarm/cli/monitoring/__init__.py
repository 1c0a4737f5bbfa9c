"""Commands that show the state of the cluster: information, events, resource use, metrics and the dashboard."""
