"""Copies the files and folders that a stack mounts from its project to the cluster."""
