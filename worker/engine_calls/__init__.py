"""Calls that users make to this node's Docker Engine: through the local daemon, or forwarded by a manager."""
