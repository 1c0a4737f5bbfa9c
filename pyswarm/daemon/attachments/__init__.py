"""Standalone containers in the cluster's attachable networks."""
