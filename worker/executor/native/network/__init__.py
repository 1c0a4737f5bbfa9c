"""The networks of tasks on a node without an engine: bridges, NAT, each task's namespace, its names and host ports."""
