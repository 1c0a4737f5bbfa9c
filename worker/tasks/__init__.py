"""Runs the node's tasks, and keeps their statuses until the leader has stored them."""
