"""Commands that connect to a task's container on any node."""
