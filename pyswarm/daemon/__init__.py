"""The daemon that runs on each node: its life cycle, its API and its access to containers on other nodes."""
